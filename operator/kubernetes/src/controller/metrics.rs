//! Metrics of the operator, all beginning with `tandem_operator_`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use tandem_api::FleetStatus;
use tandem_api::instances::{ArchivePeriod, BackupStatus};
use tandem_api::sharded_cluster::ShardedClusterStatus;
use tandem_plan::report::FailoverReport;

use crate::cache::store::Key;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Of {
    namespace: String,
    resource: String,
}

impl From<&Key> for Of {
    fn from(key: &Key) -> Self {
        Self {
            namespace: key.namespace.clone(),
            resource: key.name.clone(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfFailover {
    namespace: String,
    resource: String,
    slot: String,
    cause: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfPhase {
    phase: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfCall {
    method: String,
    watch: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfDuplication {
    namespace: String,
    duplication: String,
    reason: String,
}

/// The time series of one `Duplication`. Dropping the value removes it.
#[derive(Debug)]
pub(super) struct DuplicationState {
    family: Family<OfDuplication, Gauge>,
    labels: OfDuplication,
}

impl DuplicationState {
    /// Replaces the series if the reason of `Ready` has changed.
    pub(super) fn set(&mut self, reason: &str) {
        if self.labels.reason != reason {
            self.family.remove(&self.labels);
            self.labels.reason = reason.into();
            self.family.get_or_create(&self.labels).set(1);
        }
    }
}

impl Drop for DuplicationState {
    fn drop(&mut self) {
        self.family.remove(&self.labels);
    }
}

/// The time series of one `ShardedCluster`. Dropping the value removes them.
#[derive(Debug)]
pub(super) struct ClusterState {
    families: [Family<Of, Gauge>; CLUSTER_GAUGES.len()],
    of: Of,
}

/// Names and descriptions, in the order of [`ClusterState::set`].
const CLUSTER_GAUGES: [(&str, &str); 4] = [
    ("cluster_shards", "Shards that have partitions"),
    (
        "cluster_unserved_partitions",
        "Partitions that refuse writes",
    ),
    ("cluster_moves_left", "Partitions that still have to move"),
    (
        "cluster_map_epoch",
        "Epoch of the map, which rises with each step of a move",
    ),
];

impl ClusterState {
    pub(super) fn set(&self, status: &ShardedClusterStatus) {
        let counts = [
            status.shard_count,
            status.unserved_partitions,
            status.moves_left,
        ];
        let values = counts
            .map(i64::from)
            .into_iter()
            .chain([status.map_epoch as i64]);
        for (family, value) in self.families.iter().zip(values) {
            family.get_or_create(&self.of).set(value);
        }
    }
}

impl Drop for ClusterState {
    fn drop(&mut self) {
        for family in &self.families {
            family.remove(&self.of);
        }
    }
}

#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    failovers: Family<OfFailover, Counter>,
    phases: Family<OfPhase, Histogram>,
    rounds: Family<Of, Counter>,
    round_errors: Family<Of, Counter>,
    round_time: Histogram,
    lag: Family<Of, Gauge>,
    ready: Family<Of, Gauge>,
    writable: Family<Of, Gauge>,
    instances: Family<Of, Gauge>,
    backups: Jobs,
    verifications: Jobs,
    archive_failing: Family<Of, Gauge>,
    duplications: Family<OfDuplication, Gauge>,
    clusters: [Family<Of, Gauge>; CLUSTER_GAUGES.len()],
    calls: Family<OfCall, Counter>,
    leader: Gauge,
    log_lines_dropped: Counter,
    /// The logger's own count, which `log_lines_dropped` follows.
    log_lines_dropped_source: Option<&'static AtomicU64>,
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

/// The outcomes of the Jobs of one kind.
#[derive(Debug, Default)]
struct Jobs {
    failing: Family<Of, Gauge>,
    success: Family<Of, Gauge>,
}

impl Jobs {
    fn set(&self, of: &Of, outcome: Option<&BackupStatus>) {
        let Some(outcome) = outcome else {
            self.success.remove(of);
            self.failing.remove(of);
            return;
        };
        let at = outcome
            .last_success_at
            .as_ref()
            .and_then(|at| at.parse().ok());
        self.success
            .get_or_create(of)
            .set(at.map_or(0, jiff::Timestamp::as_second));
        self.failing
            .get_or_create(of)
            .set(i64::from(outcome.is_failing()));
    }
}

impl Metrics {
    /// Creates and registers all metrics.
    pub fn new() -> Self {
        let mut metrics = Self {
            registry: Registry::with_prefix("tandem_operator"),
            failovers: Family::default(),
            phases: Family::new_with_constructor(|| {
                Histogram::new(exponential_buckets(0.05, 2.0, 12))
            }),
            rounds: Family::default(),
            round_errors: Family::default(),
            round_time: Histogram::new(exponential_buckets(0.0001, 4.0, 10)),
            lag: Family::default(),
            ready: Family::default(),
            writable: Family::default(),
            instances: Family::default(),
            backups: Jobs::default(),
            verifications: Jobs::default(),
            archive_failing: Family::default(),
            duplications: Family::default(),
            clusters: Default::default(),
            calls: Family::default(),
            leader: Gauge::default(),
            log_lines_dropped: Counter::default(),
            log_lines_dropped_source: None,
        };
        metrics.register();
        metrics.register_backups();
        for ((name, help), family) in CLUSTER_GAUGES.into_iter().zip(&metrics.clusters) {
            metrics.registry.register(name, help, family.clone());
        }
        metrics
    }

    /// Exports the logger's count of lines that it failed to write.
    #[must_use]
    pub fn with_log_lines_dropped(mut self, source: &'static AtomicU64) -> Self {
        self.log_lines_dropped_source = Some(source);
        self
    }

    fn register(&mut self) {
        let registry = &mut self.registry;
        registry.register(
            "failovers",
            "Failovers and switchovers",
            self.failovers.clone(),
        );
        registry.register_with_unit(
            "failover_phase",
            "Time from the last answer of the old primary to each phase of a failover",
            Unit::Seconds,
            self.phases.clone(),
        );
        registry.register("reconciles", "Reconciles", self.rounds.clone());
        registry.register(
            "reconcile_errors",
            "Failed reconciles",
            self.round_errors.clone(),
        );
        registry.register_with_unit(
            "reconcile_duration",
            "Duration of a reconcile",
            Unit::Seconds,
            self.round_time.clone(),
        );
        registry.register(
            "topology_lag_records",
            "Largest replication lag in records",
            self.lag.clone(),
        );
        registry.register(
            "topology_ready",
            "Whether the resource is ready",
            self.ready.clone(),
        );
        registry.register(
            "topology_writable",
            "Whether clients can write",
            self.writable.clone(),
        );
        registry.register(
            "topology_instances",
            "Instances that answer probes",
            self.instances.clone(),
        );
        registry.register(
            "duplication_state",
            "Why a Duplication is or is not ready",
            self.duplications.clone(),
        );
        registry.register(
            "api_requests",
            "Requests to the API server",
            self.calls.clone(),
        );
        registry.register(
            "leader",
            "Whether this operator is the leader",
            self.leader.clone(),
        );
        registry.register(
            "log_lines_dropped",
            "Log lines that could not be written",
            self.log_lines_dropped.clone(),
        );
    }

    fn register_backups(&mut self) {
        self.registry.register(
            "backup_failing",
            "Whether no backup has succeeded since the last one that failed or could not start",
            self.backups.failing.clone(),
        );
        self.registry.register_with_unit(
            "backup_last_success_timestamp",
            "End of the last successful backup, or 0",
            Unit::Seconds,
            self.backups.success.clone(),
        );
        self.registry.register(
            "verification_failing",
            "Whether no verification has succeeded since the last one that failed or could not start",
            self.verifications.failing.clone(),
        );
        self.registry.register_with_unit(
            "verification_last_success_timestamp",
            "End of the last successful verification, or 0",
            Unit::Seconds,
            self.verifications.success.clone(),
        );
        self.registry.register(
            "archive_failing",
            "Whether the archive has no base backup or is over a minute behind",
            self.archive_failing.clone(),
        );
    }

    /// Returns all metrics in the `OpenMetrics` text format.
    pub fn encode(&self) -> String {
        let source = self.log_lines_dropped_source;
        let dropped = source.map_or(0, |count| count.load(Ordering::Relaxed));
        self.log_lines_dropped
            .inc_by(dropped.saturating_sub(self.log_lines_dropped.get()));
        let mut text = String::new();
        if let Err(error) = encode(&mut text, &self.registry) {
            tracing::error!(%error, "failed to encode the metrics");
        }
        text
    }

    pub(super) fn set_leader(&self, leads: bool) {
        self.leader.set(i64::from(leads));
    }

    /// Counts a request to the API server.
    pub(super) fn api_request(&self, method: &str, uri: &hyper::Uri) {
        let is_watch = uri
            .query()
            .is_some_and(|query| query.contains("watch=true"));
        let of = OfCall {
            method: method.into(),
            watch: is_watch.to_string(),
        };
        self.calls.get_or_create(&of).inc();
    }

    /// Counts a reconcile and records its duration.
    pub(super) fn round(&self, key: &Key, took: Duration, failed: bool) {
        self.rounds.get_or_create(&key.into()).inc();
        self.round_time.observe(took.as_secs_f64());
        if failed {
            self.round_errors.get_or_create(&key.into()).inc();
        }
    }

    /// Updates the gauges of a resource.
    pub(super) fn status(&self, key: &Key, status: &FleetStatus) {
        let answering = status
            .members
            .iter()
            .filter(|member| member.silent_ms.is_none() && member.instance_id.is_some());
        self.lag
            .get_or_create(&key.into())
            .set(status.lag_records as i64);
        self.ready
            .get_or_create(&key.into())
            .set(i64::from(status.holds("Ready")));
        self.writable
            .get_or_create(&key.into())
            .set(i64::from(status.holds("Writable")));
        self.instances
            .get_or_create(&key.into())
            .set(answering.count() as i64);
        let of = Of::from(key);
        if status.archive.is_some() {
            self.archive_failing
                .get_or_create(&of)
                .set(i64::from(!status.holds(ArchivePeriod::CONDITION)));
        } else {
            self.archive_failing.remove(&of);
        }
        self.backups.set(&of, status.backup.as_ref());
        self.verifications.set(&of, status.verification.as_ref());
    }

    pub(super) fn cluster(&self, key: &Key) -> ClusterState {
        ClusterState {
            families: self.clusters.clone(),
            of: key.into(),
        }
    }

    pub(super) fn duplication(&self, namespace: &str, name: &str) -> DuplicationState {
        DuplicationState {
            family: self.duplications.clone(),
            labels: OfDuplication {
                namespace: namespace.into(),
                duplication: name.into(),
                reason: String::new(),
            },
        }
    }

    /// Counts a failover.
    pub fn failover_begun(&self, key: &Key, report: &FailoverReport) {
        let of = OfFailover {
            namespace: key.namespace.clone(),
            resource: key.name.clone(),
            slot: report.start.group.to_string(),
            cause: cause(report),
        };
        self.failovers.get_or_create(&of).inc();
    }

    /// Records the phases of a completed failover.
    pub fn failover_ended(&self, report: &FailoverReport) {
        for time in &report.phases {
            let of = OfPhase {
                phase: time.phase.as_str().into(),
            };
            self.phases
                .get_or_create(&of)
                .observe(Duration::from_millis(time.ms).as_secs_f64());
        }
    }

    /// Removes the series of a resource.
    pub(super) fn forget(&self, key: &Key) {
        let of = Of::from(key);
        self.rounds.remove(&of);
        self.round_errors.remove(&of);
        self.lag.remove(&of);
        self.ready.remove(&of);
        self.writable.remove(&of);
        self.instances.remove(&of);
        self.backups.set(&of, None);
        self.verifications.set(&of, None);
        self.archive_failing.remove(&of);
    }
}

/// Returns the kind of the cause without its details, to keep the cardinality of the label low.
fn cause(report: &FailoverReport) -> String {
    let value = serde_json::to_value(&report.start.cause).unwrap_or_default();
    match &value {
        serde_json::Value::String(word) => word.clone(),
        serde_json::Value::Object(fields) => fields.keys().next().cloned().unwrap_or_default(),
        _ => "restarted".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_values_appear_in_the_output() {
        let metrics = Metrics::new();
        let key = Key::new("ns", "dm");
        metrics.round(&key, Duration::from_millis(3), true);
        metrics.api_request("GET", &"/api/v1/pods?watch=true".parse().unwrap());
        metrics.set_leader(true);
        let text = metrics.encode();
        for line in [
            r#"tandem_operator_reconciles_total{namespace="ns",resource="dm"} 1"#,
            r#"tandem_operator_reconcile_errors_total{namespace="ns",resource="dm"} 1"#,
            r#"tandem_operator_api_requests_total{method="GET",watch="true"} 1"#,
            "tandem_operator_leader 1",
        ] {
            assert!(text.contains(line), "{line} is not in {text}");
        }
        metrics.forget(&key);
        assert!(!metrics.encode().contains("reconciles_total{"));
    }

    #[test]
    fn a_duplication_has_one_series_for_as_long_as_it_exists() {
        let metrics = Metrics::new();
        let mut state = metrics.duplication("shop", "d");
        state.set("Starting");
        state.set("NoInvitation");
        let text = metrics.encode();
        assert!(
            text.contains(r#"duplication="d",reason="NoInvitation"} 1"#)
                && !text.contains("Starting")
        );
        drop(state);
        assert!(!metrics.encode().contains("NoInvitation"));
    }
}

//! A snapshot of everything that the API server knows about a resource.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use serde::Serialize;
use tandem_api::condition::rfc3339;
use tandem_api::instances::FleetStatus;
use tandem_api::labels;
use tandem_plan::report::FailoverReport;
use tandem_proto::Epoch;

use super::api::{Cluster, Resource, last_seen_ms};
use crate::error::Error;

/// Age at which a status is stale. The operator writes it at least once a minute, and clocks may differ.
const STALE: Duration = Duration::from_mins(3);

/// Whether a status with this time of observation is older than [`STALE`].
pub(crate) fn is_stale(observed_at: &str) -> bool {
    let seen: Option<Timestamp> = observed_at.parse().ok();
    seen.is_some_and(|at| Timestamp::now().duration_since(at).unsigned_abs() > STALE)
}

/// Returns the warning for a stale status.
pub(crate) fn not_managed(observed_at: &str) -> String {
    format!(
        "NOT MANAGED since {observed_at}: the operator is not running or does not watch this namespace."
    )
}

/// The claim of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ClaimSnapshot {
    pub(crate) slot: String,
    /// The holder of the claim.
    pub(crate) instance: String,
    pub(crate) epoch: Epoch,
}

/// An event of the resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct EventSnapshot {
    /// Time of the last occurrence, in RFC 3339.
    pub(crate) at: String,
    /// `Normal` or `Warning`.
    pub(crate) severity: String,
    pub(crate) reason: String,
    pub(crate) message: String,
}

impl EventSnapshot {
    /// Reads the events of a resource, oldest first.
    pub(crate) async fn all(cluster: &Cluster, name: &str) -> Result<Vec<Self>, Error> {
        let events = cluster.events(name).await?.into_iter();
        let events = events.map(|event| Self {
            at: rfc3339(last_seen_ms(&event).unsigned_abs()),
            severity: event.type_.unwrap_or_default(),
            reason: event.reason.unwrap_or_default(),
            message: event.message.unwrap_or_default(),
        });
        Ok(events.collect())
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Snapshot {
    /// Name of the resource.
    pub(crate) name: String,
    pub(crate) namespace: String,
    /// Generation of its specification.
    pub(crate) generation: i64,
    /// Whether `spec.pause` is set.
    pub(crate) pause: bool,
    /// Replicas per master, if the kind has such a setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replicas_per_master: Option<u8>,
    pub(crate) status: FleetStatus,
    /// Time since which there is no leading operator, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) no_operator_since: Option<String>,
    /// Whether the status is older than [`STALE`].
    pub(crate) is_stale: bool,
    /// The claim of each group.
    pub(crate) claims: Vec<ClaimSnapshot>,
    /// The whole report of the latest failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) last_failover_report: Option<FailoverReport>,
    /// The whole report of the latest failure, if a switchover or restart has followed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) earlier_failure_report: Option<FailoverReport>,
    /// Events, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) events: Vec<EventSnapshot>,
}

impl Snapshot {
    /// Reads everything but the events.
    pub(crate) async fn take(cluster: &Cluster, name: &str) -> Result<Self, Error> {
        let object = cluster.resource(name).await?;
        let mut snapshot = Self::of(object, &cluster.namespace)?;
        let claims = cluster.claims(name, &snapshot.status.group_names()).await?;
        snapshot.claims = claims
            .into_iter()
            .filter_map(|(slot, lease)| {
                let spec = lease.spec?;
                let annotations = lease.metadata.annotations.unwrap_or_default();
                let noted = annotations
                    .get(labels::EPOCH)
                    .and_then(|text| text.parse().ok());
                let transitions = spec.lease_transitions.unwrap_or_default();
                Some(ClaimSnapshot {
                    slot,
                    instance: spec.holder_identity?,
                    epoch: noted.unwrap_or(Epoch(u64::from(transitions.unsigned_abs()))),
                })
            })
            .collect();
        if let Some(summary) = &snapshot.status.last_failover {
            snapshot.last_failover_report = cluster.report(summary).await?;
        }
        if let Some(summary) = &snapshot.status.last_failure
            && snapshot.status.last_failure != snapshot.status.last_failover
        {
            snapshot.earlier_failure_report = cluster.report(summary).await?;
        }
        Ok(snapshot)
    }

    /// Reads everything but the events, and whether an operator leads.
    pub(crate) async fn take_with_operator(cluster: &Cluster, name: &str) -> Result<Self, Error> {
        let mut snapshot = Self::take(cluster, name).await?;
        if let Some(lease) = &snapshot.status.operator_lease {
            let since = cluster.leaderless_since(lease).await;
            snapshot.no_operator_since = since.map(|at| format!("{at:.0}"));
        }
        snapshot.is_stale = is_stale(&snapshot.status.observed_at);
        Ok(snapshot)
    }

    pub(crate) fn claim(&self, slot: &str) -> Option<&ClaimSnapshot> {
        self.claims.iter().find(|claim| claim.slot == slot)
    }

    /// Returns a warning if no operator manages the resource.
    pub(crate) fn warning(&self) -> Option<String> {
        let seen = &self.status.observed_at;
        let Some(since) = &self.no_operator_since else {
            return self.is_stale.then(|| not_managed(seen) + "\n");
        };
        let lease = self.status.operator_lease.as_deref().unwrap_or_default();
        let (namespace, _) = lease.split_once('/').unwrap_or_default();
        Some(format!(
            "NO OPERATOR HAS BEEN RUNNING since {since}: only a quorum that elects fails over. The status \
             below is from {seen}.\n`kubectl -n {namespace} get pods` shows the state of the operator.\n"
        ))
    }

    /// Reads everything.
    pub(crate) async fn take_with_events(cluster: &Cluster, name: &str) -> Result<Self, Error> {
        let mut snapshot = Self::take_with_operator(cluster, name).await?;
        snapshot.events = EventSnapshot::all(cluster, name).await?;
        Ok(snapshot)
    }

    /// Extracts the information in the resource itself.
    fn of(object: Resource, namespace: &str) -> Result<Self, Error> {
        let name = object.metadata.name.unwrap_or_default();
        let Some(status) = object.status else {
            return Err(Error::NoStatus(name));
        };
        Ok(Self {
            name,
            namespace: namespace.into(),
            generation: object.metadata.generation.unwrap_or_default(),
            pause: object.spec.pause,
            replicas_per_master: object.spec.replicas_per_master,
            status,
            ..Self::default()
        })
    }
}

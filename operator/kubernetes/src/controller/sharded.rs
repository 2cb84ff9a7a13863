//! Starts, updates and stops one controller per `ShardedCluster`, and writes its status.
//!
//! The health of the operator does not depend on this watch, so the definition of the kind may be missing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{join, join_all};
use kube::runtime::watcher::Event;
use kube::{Api, Resource as _, ResourceExt as _};
use tandem_api::condition::rfc3339;
use tandem_api::sharded_cluster::ShardedClusterStatus;
use tandem_api::{Condition, ConditionStatus, ShardedCluster};
use tandem_operator_core::error::chain;
use tandem_operator_core::page::ClusterPanel;
use tandem_operator_core::sharding::ShardController;
use tandem_operator_core::system::clock::unix_ms;
use tandem_operator_core::view::Announcer;
use tandem_plan::sharding::Sharding;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::announce;
use super::dispatch::{Shared, key_of};
use super::metrics::ClusterState;
use super::publish::{PROGRESS_PAUSE, patch, without_numbers};
use crate::cache::store::Key;
use crate::decode::from_json;
use crate::objects::shards::Cluster;
use crate::runtime::growth::{self, Growth, Stage};
use crate::runtime::shards::{KubernetesShards, Report};
use crate::watch::decoded::Decoded;
use crate::watch::shards::Shards;
use crate::watch::stream;
use crate::watch::world::Scope;

/// Minimum interval between writes of a status.
const WRITE_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Type of the condition that is present while an operation fails.
const RECONCILED: &str = "Reconciled";
/// Length of a message in characters. That of the API server can quote a whole specification.
const MESSAGE_MAX: usize = 1000;

/// The inputs of a controller and of its runtime.
type Inputs = (watch::Sender<Arc<Sharding>>, watch::Sender<Arc<Cluster>>);

/// A managed cluster. Dropping it aborts its tasks.
struct Running {
    uid: Option<String>,
    report: watch::Sender<Report>,
    /// The status on the API server, as the watch has last shown it.
    stored: watch::Sender<ShardedClusterStatus>,
    /// `None` until a specification has been valid.
    inputs: Option<Inputs>,
    tasks: JoinSet<()>,
}

/// Runs the controllers of the clusters in `scope`. Never returns.
pub async fn watch_sharded_clusters(shared: Shared, scope: Scope) {
    let shards = Arc::new(Shards::new());
    let streams = scope.streams().into_iter();
    let clusters = join_all(streams.map(|only| follow(&shared, &shards, only)));
    join(shards.watch(&shared.world, &scope), clusters).await;
}

async fn follow(shared: &Shared, shards: &Arc<Shards>, only: Option<String>) {
    let mut events = stream::watch::<ShardedCluster>(shared.world.api(only.as_deref()), None);
    let (mut all, mut listed) = (BTreeMap::<Key, Running>::new(), BTreeSet::new());
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init) => listed.clear(),
            Ok(Event::InitApply(one) | Event::Apply(one)) => {
                let key = key_of(&one);
                let known = all.remove(&key).filter(|it| it.uid == one.uid());
                if let Some(known) = &known {
                    known.stored.send_replace(stored_status(&one));
                }
                if one.meta().deletion_timestamp.is_none() {
                    let mut running = known.unwrap_or_else(|| Running::new(shared, &one));
                    running.take(shared, shards, &one);
                    listed.insert(key.clone());
                    all.insert(key, running);
                }
            }
            Ok(Event::InitDone) => all.retain(|key, _| listed.contains(key)),
            Ok(Event::Delete(one)) => {
                all.remove(&key_of(&one));
                listed.remove(&key_of(&one));
            }
            Err(_) => {}
        }
    }
}

impl Running {
    fn new(shared: &Shared, decoded: &Decoded<ShardedCluster>) -> Self {
        let key = key_of(decoded);
        let status = stored_status(decoded);
        let (report, reports) = watch::channel(Report {
            status: status.clone(),
            growth: Growth::recorded(&status.conditions),
            ..Report::default()
        });
        let stored = watch::Sender::new(status);
        let mut tasks = JoinSet::new();
        let api = shared.world.api(Some(&key.namespace));
        let panel = shared.board.add_cluster(&key.to_string());
        let shown = (panel, shared.metrics.cluster(&key));
        tasks.spawn(write_status(api, key, shown, reports, stored.subscribe()));
        Self {
            uid: decoded.uid(),
            report,
            stored,
            inputs: None,
            tasks,
        }
    }

    /// Applies a version of the resource. If it is invalid, the last valid one stays in effect.
    fn take(&mut self, shared: &Shared, shards: &Arc<Shards>, decoded: &Decoded<ShardedCluster>) {
        let generation = decoded.meta().generation.unwrap_or(1);
        if self.report.borrow().generation == generation {
            return;
        }
        let cluster = read(decoded, &shared.image).map(Arc::new);
        self.report.send_modify(|report| {
            (report.generation, report.invalid) = (generation, cluster.as_ref().err().cloned());
            // The first status must not be Ready without the keys.
            if let Ok(cluster) = &cluster
                && let Some(source) = &cluster.wanted.grow_from
                && report.growth.is_none()
            {
                report.growth = Some(Growth::at(Stage::Waiting, cluster, source));
            }
        });
        let Ok(cluster) = cluster else {
            return;
        };
        let wanted = Arc::new(cluster.wanted.clone());
        if let Some((of_controller, of_runtime)) = &self.inputs {
            of_runtime.send_replace(cluster);
            of_controller.send_replace(wanted);
            return;
        }
        tracing::info!(resource = %cluster.shared.key, "managing resource");
        let inputs = (watch::Sender::new(wanted), watch::Sender::new(cluster));
        let (announcer, events) = Announcer::channel();
        let about = decoded.object_ref(&());
        self.tasks
            .spawn(announce::publish(shared.recorder.clone(), about, events));
        let (world, shards) = (Arc::clone(&shared.world), Arc::clone(shards));
        let (cluster, report) = (inputs.1.subscribe(), self.report.clone());
        let runtime = KubernetesShards::new(world, shards, cluster, report, announcer);
        let conditions = self.report.borrow().status.conditions.clone();
        let mut controller =
            ShardController::new(inputs.0.subscribe(), Arc::new(runtime), conditions);
        self.tasks.spawn(async move { controller.run().await });
        self.inputs = Some(inputs);
    }
}

fn stored_status(decoded: &Decoded<ShardedCluster>) -> ShardedClusterStatus {
    let status = match &decoded.object {
        Ok(object) => object.status.clone(),
        Err(rest) => from_json(&rest.data["status"]).ok(),
    };
    status.unwrap_or_default()
}

fn read(decoded: &Decoded<ShardedCluster>, image: &str) -> Result<Cluster, String> {
    let (Ok(object), None) = (&decoded.object, &decoded.problem) else {
        let problem = decoded.problem.as_deref().unwrap_or_default();
        return Err(format!("{problem}; correct it"));
    };
    let cluster = Cluster::read(object, Sharding::of(object)?, image);
    cluster.map_err(|error| format!("spec.template: {}", chain(&error)))
}

/// Writes the status whenever it differs from the stored one, which a former leader can still overwrite. No periodic
/// write would correct that, because this status has no time of observation.
async fn write_status(
    api: Api<Decoded<ShardedCluster>>,
    key: Key,
    (panel, metrics): (Arc<ClusterPanel>, ClusterState),
    mut reports: watch::Receiver<Report>,
    mut stored: watch::Receiver<ShardedClusterStatus>,
) {
    let mut written = stored.borrow().clone();
    let mut written_at = Instant::now();
    loop {
        tokio::select! {
            biased;
            Ok(()) = stored.changed() => written.clone_from(&stored.borrow_and_update()),
            Ok(()) = reports.changed() => {}
            else => return,
        }
        let status = compose(&reports.borrow_and_update(), &written.conditions);
        panel.update(&status);
        metrics.set(&status);
        if status == written {
            continue;
        }
        if written_at.elapsed() < PROGRESS_PAUSE
            && without_progress(&status) == without_progress(&written)
        {
            reports.mark_changed();
            sleep(WRITE_INTERVAL).await;
            continue;
        }
        if let Err(error) = Box::pin(patch(&api, &key.name, &status)).await {
            tracing::warn!(resource = %key, error = %chain(&error), "failed to write the status, retrying");
            reports.mark_changed();
            sleep(RETRY_DELAY).await;
        } else {
            written = status;
            written_at = Instant::now();
            sleep(WRITE_INTERVAL).await;
        }
    }
}

/// Masks the numbers in the messages of moves, also where a condition quotes them.
fn without_progress(status: &ShardedClusterStatus) -> ShardedClusterStatus {
    let mut status = status.clone();
    for one in &mut status.moves {
        let masked = without_numbers(&one.message);
        for condition in &mut status.conditions {
            condition.message = condition.message.replace(&one.message, &masked);
        }
        one.message = masked;
    }
    status
}

/// Adds the problems that the planner does not know to its status.
fn compose(report: &Report, previous: &[Condition]) -> ShardedClusterStatus {
    let mut status = report.status.clone();
    let is_ready = status
        .conditions
        .iter()
        .any(|it| it.kind == "Ready" && it.status == ConditionStatus::True);
    let mut state = |kind: &str, reason: &str, message: &str| {
        let condition = Condition {
            kind: kind.into(),
            status: ConditionStatus::of(reason == Stage::HandedOver.reason()),
            reason: reason.into(),
            message: message.chars().take(MESSAGE_MAX).collect(),
            observed_generation: report.generation,
            last_transition_time: rfc3339(unix_ms()),
        };
        status.conditions.retain(|old| old.kind != kind);
        status.conditions.push(condition.keep_transition(previous));
    };
    if let Some(Growth { stage, message }) = &report.growth {
        state(growth::CONDITION, stage.reason(), message);
        if is_ready && *stage == Stage::Undone {
            state("Ready", stage.reason(), message);
        } else if is_ready && *stage != Stage::HandedOver {
            state("Ready", "Growing", message);
        }
    }
    if let Some(failure) = report.failures.values().next() {
        state(RECONCILED, "Failed", failure);
        if !is_ready {
            state("Ready", "Failed", failure);
        }
    }
    if let Some(problem) = &report.invalid {
        state("Ready", "InvalidSpecification", problem);
        status.observed_generation = report.generation;
    }
    status
}

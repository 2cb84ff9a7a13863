//! The latest state of every resource. A resource is listed for as long as its controller holds its panel.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use serde_json::{Value, json};
use tandem_api::sharded_cluster::ShardedClusterStatus;
use tandem_api::{Condition, ConditionStatus, FleetStatus};
use tandem_plan::Observed;

use super::conflicts::Journals;
use super::history::{History, Reading};
use crate::failover_reports::FailoverReports;
use crate::system::clock::unix_ms;
use crate::tools::conflicts::Masters;
use crate::view::describe_mode;

/// All resources of this process.
#[derive(Debug, Clone, Default)]
pub struct Board {
    resources: Panels<Panel>,
    clusters: Panels<ClusterPanel>,
}

/// Panels by id.
type Panels<P> = Arc<Mutex<BTreeMap<String, Weak<P>>>>;

/// The state of a `ShardedCluster` on the page. Its shards have panels of their own.
#[derive(Debug, Default)]
pub struct ClusterPanel(Mutex<ShardedClusterStatus>);

/// The state of one resource on the page.
#[derive(Debug)]
pub struct Panel {
    /// Kind, namespace if there is one, and name, separated by `/`.
    pub id: String,
    failovers: Arc<FailoverReports>,
    status: Mutex<FleetStatus>,
    history: Mutex<History>,
    conflicts: Mutex<Journals>,
}

impl Board {
    pub fn add(&self, kind: &str, name: &str, failovers: &Arc<FailoverReports>) -> Arc<Panel> {
        let panel = Arc::new(Panel {
            id: format!("{kind}/{name}"),
            failovers: Arc::clone(failovers),
            status: Mutex::default(),
            history: Mutex::default(),
            conflicts: Mutex::default(),
        });
        insert(&self.resources, panel.id.clone(), panel)
    }

    /// Adds a `ShardedCluster`. As in [`Self::add`], `name` begins with the namespace if there is one.
    pub fn add_cluster(&self, name: &str) -> Arc<ClusterPanel> {
        let id = format!("ShardedCluster/{name}");
        insert(&self.clusters, id, Arc::default())
    }

    pub(super) fn list(&self) -> Vec<Value> {
        let mut all = Vec::new();
        all.extend(self.clusters.lock().iter().filter_map(|(id, panel)| {
            let panel = panel.upgrade()?;
            let status = panel.0.lock();
            let is_ready = |it: &Condition| it.kind == "Ready" && it.status == ConditionStatus::True;
            let shards: Vec<&str> = status.shards.iter().map(|it| it.name.as_str()).collect();
            Some(json!({"id": id, "ready": status.conditions.iter().any(is_ready), "shards": shards}))
        }));
        let entry = |panel: Arc<Panel>| json!({"id": panel.id, "ready": panel.status.lock().holds("Ready")});
        let resources = self.resources.lock();
        all.extend(resources.values().filter_map(Weak::upgrade).map(entry));
        all
    }

    pub(super) fn describe(&self, id: &str) -> Option<Value> {
        if let Some(cluster) = self.clusters.lock().get(id) {
            let status = cluster.upgrade()?.0.lock().clone();
            return Some(json!({"activity": self.activity(id, &status), "status": status}));
        }
        let panel = self.resources.lock().get(id)?.upgrade()?;
        let failovers = panel.failovers();
        let status = panel.status.lock().clone();
        let samples = panel.history.lock().samples();
        let conflicts = panel.conflicts.lock().clone();
        Some(json!({
            "mode": describe_mode(&status),
            "status": status,
            "failovers": failovers,
            "samples": samples,
            "conflicts": conflicts,
        }))
    }

    pub(super) fn conflicts(&self, id: &str) -> Option<(Journals, Masters)> {
        let panel = self.resources.lock().get(id)?.upgrade()?;
        let name = id.rsplit('/').next()?;
        let masters = Masters::of(name, &panel.status.lock().groups);
        let journals = panel.conflicts.lock().clone();
        Some((journals, masters))
    }

    /// Returns the failovers and the latest sample of each shard of a cluster, by its name.
    fn activity(&self, id: &str, status: &ShardedClusterStatus) -> BTreeMap<String, Value> {
        let place = |id: &str| Some(id.split_once('/')?.1.rsplit_once('/')?.0.to_owned());
        let all = self.resources.lock();
        let shards = all.values().filter_map(Weak::upgrade).filter_map(|panel| {
            let name = panel.id.rsplit('/').next()?;
            let is_own = place(&panel.id) == place(id) && status.shards.iter().any(|it| it.name == name);
            let describe = || json!({"failovers": panel.failovers(), "latest": panel.history.lock().samples().last()});
            is_own.then(|| (name.to_owned(), describe()))
        });
        shards.collect()
    }
}

fn insert<P>(panels: &Panels<P>, id: String, panel: Arc<P>) -> Arc<P> {
    let mut all = panels.lock();
    all.retain(|_, panel| panel.strong_count() > 0);
    all.insert(id, Arc::downgrade(&panel));
    panel
}

impl ClusterPanel {
    /// Stores the result of a reconcile.
    pub fn update(&self, status: &ShardedClusterStatus) {
        self.0.lock().clone_from(status);
    }
}

impl Panel {
    fn failovers(&self) -> Vec<Value> {
        let reports = self.failovers.recent().into_iter();
        reports
            .map(|(report, _)| json!({"at": report.lost_at_ms, "text": report.headline(), "phases": report.phases}))
            .collect()
    }

    /// Stores the result of a reconcile.
    pub fn update(&self, status: FleetStatus, observed: &Observed) {
        self.history
            .lock()
            .record(unix_ms(), || Reading::of(&status, observed));
        *self.status.lock() = status;
        *self.conflicts.lock() = Journals::of(observed);
    }
}

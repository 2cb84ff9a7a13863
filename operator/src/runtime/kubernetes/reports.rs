//! Failover reports as keys of one `ConfigMap`, the latest twenty.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use kube::api::DynamicObject;
use serde_json::{Value, json};
use tandem_plan::report::FailoverReport;
use tokio::sync::Notify;

use super::failures::{Part, Target};
use super::machine::KubernetesRuntime;
use super::names;
use crate::error::{Error, chain};
use crate::journal::{Recent, ReportStore, latest, number_of};

/// Number of reports to keep.
const KEPT: usize = 20;
/// A write that failed rests for this long at least.
const RETRY_DELAY: Duration = Duration::from_secs(2);

type Pending = Arc<Mutex<BTreeMap<String, String>>>;

/// Callback for each report that is opened or closed.
pub type OnReport = Arc<dyn Fn(&FailoverReport, bool) + Send + Sync>;

/// Stores reports in a `ConfigMap`, from a background task.
pub struct ReportMap {
    name: String,
    told: OnReport,
    open: Mutex<BTreeSet<String>>,
    pending: Pending,
    filled: Arc<Notify>,
}

impl std::fmt::Debug for ReportMap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReportMap")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl ReportMap {
    /// The reports of a resource: where to put them, the latest, and the task that writes.
    pub async fn open(
        runtime: Arc<KubernetesRuntime>,
        told: OnReport,
    ) -> Result<(Self, Recent, impl Future<Output = ()> + Send + 'static), Error> {
        let name = names::failovers(&runtime.wanted().valid.name);
        let target = Target {
            kind: "ConfigMap",
            name: name.clone(),
            part: Part::Reports,
        };
        let data = match runtime.writes().read(&runtime.wanted(), &target).await {
            Ok(found) => found.map(|map| data(&map)).unwrap_or_default(),
            // The status says so; reports wait until the name is free.
            Err(Error::NameTaken { .. } | Error::FormerObject { .. }) => BTreeMap::new(),
            Err(error) => return Err(error),
        };
        let recent = latest(data.keys().cloned().collect(), |name| {
            data.get(name).cloned()
        });
        let store = Self {
            name,
            told,
            open: Mutex::default(),
            pending: Pending::default(),
            filled: Arc::new(Notify::new()),
        };
        let writer = Writer {
            runtime,
            target,
            kept: data.into_keys().collect(),
            pending: Arc::clone(&store.pending),
            filled: Arc::clone(&store.filled),
        };
        Ok((store, recent, writer.run()))
    }
}

impl ReportStore for ReportMap {
    fn save(&self, name: &str, report: &FailoverReport) {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if open.insert(name.into()) {
            (self.told)(report, false);
        }
        if report.closed {
            (self.told)(report, true);
        }
        drop(open);
        match serde_json::to_string(report) {
            Ok(text) => {
                let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
                pending.insert(name.into(), text);
                self.filled.notify_one();
            }
            Err(error) => tracing::error!(%error, "failed to write the failover report"),
        }
    }

    fn place(&self, name: &str) -> String {
        format!("configmap/{}/{name}", self.name)
    }
}

fn data(map: &DynamicObject) -> BTreeMap<String, String> {
    let data = map.data.get("data").cloned().unwrap_or_default();
    serde_json::from_value(data).unwrap_or_default()
}

struct Writer {
    runtime: Arc<KubernetesRuntime>,
    target: Target,
    kept: Vec<String>,
    pending: Pending,
    filled: Arc<Notify>,
}

impl Writer {
    async fn run(mut self) {
        loop {
            self.filled.notified().await;
            let batch =
                std::mem::take(&mut *self.pending.lock().unwrap_or_else(PoisonError::into_inner));
            if batch.is_empty() {
                continue;
            }
            if let Err(error) = Box::pin(self.write(&batch)).await {
                tracing::warn!(error = %chain(&error), "failed to write the failover report, retrying");
                self.put_back(batch);
                let rest = self.runtime.writes().backoff_until(&self.target);
                let until = rest.unwrap_or_else(Instant::now) + RETRY_DELAY;
                tokio::time::sleep_until(until.into()).await;
                self.filled.notify_one();
            }
        }
    }

    /// Queues reports for a retry, unless newer versions are queued.
    fn put_back(&self, batch: BTreeMap<String, String>) {
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        for (name, text) in batch {
            pending.entry(name).or_insert(text);
        }
    }

    async fn write(&mut self, batch: &BTreeMap<String, String>) -> Result<(), Error> {
        let mut names = self.kept.clone();
        names.extend(
            batch
                .keys()
                .filter(|name| !self.kept.contains(name))
                .cloned(),
        );
        names.sort_by_key(|name| number_of(name));
        let dropped: Vec<String> = names.drain(..names.len().saturating_sub(KEPT)).collect();
        let mut data: BTreeMap<&str, Value> = batch
            .iter()
            .map(|(name, text)| (name.as_str(), json!(text)))
            .collect();
        data.extend(dropped.iter().map(|name| (name.as_str(), Value::Null)));
        let (writes, wanted) = (self.runtime.writes(), self.runtime.wanted());
        let found = writes.read(&wanted, &self.target).await;
        let map = writes.noted(&self.target, found)?.ok_or_else(|| {
            let (kind, name) = (self.target.kind, self.target.name.clone());
            Error::NotYet { kind, name }
        })?;
        let change = json!({ "data": data });
        writes
            .merge(&wanted, &self.target, &map.metadata, change)
            .await?;
        self.kept = names;
        Ok(())
    }
}

//! Stores the latest 20 failover reports as keys of a `ConfigMap`. The latest failure is always among them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::api::DynamicObject;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tandem_operator_core::error::chain;
use tandem_operator_core::failover_reports::{Recent, ReportStore, latest, number_of, trim};
use tandem_plan::report::FailoverReport;
use tokio::sync::Notify;

use super::backend::KubernetesRuntime;
use crate::error::Error;
use crate::names;
use crate::write::failures::{Part, Target};

/// Number of reports to keep.
const KEPT: usize = 20;
/// Minimum delay before a failed write is retried.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Reports to write, by name.
type Pending = Arc<Mutex<BTreeMap<String, FailoverReport>>>;

/// Called when a report is opened (`false`) or closed (`true`).
pub type OnReport = Arc<dyn Fn(&FailoverReport, bool) + Send + Sync>;

/// Stores reports in a `ConfigMap`, from a background task.
pub struct ReportMap {
    name: String,
    on_report: OnReport,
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
    /// Reads the stored reports. Returns the store, the latest reports, and the task that writes new ones.
    pub async fn open(
        runtime: Arc<KubernetesRuntime>,
        on_report: OnReport,
    ) -> Result<(Self, Recent, impl Future<Output = ()> + Send + 'static), Error> {
        let name = names::failovers(&runtime.desired().valid.name);
        let target = Target::new("ConfigMap", &name, Part::Reports);
        let data = match runtime.writes().read(&runtime.desired(), &target).await {
            Ok(found) => found.map_or_default(|map| data(&map)),
            // The status reports the conflict, and reports are queued until the name is free.
            Err(Error::NameTaken { .. } | Error::FormerObject { .. }) => BTreeMap::new(),
            Err(error) => return Err(error),
        };
        let recent = latest(data.keys().cloned().collect(), |name| {
            data.get(name).cloned()
        });
        let store = Self {
            name,
            on_report,
            open: Mutex::default(),
            pending: Pending::default(),
            filled: Arc::new(Notify::new()),
        };
        let writer = Writer {
            runtime,
            target,
            kept: data.into_keys().collect(),
            failure: latest_failure(recent.iter().map(|(report, name)| (name, report))),
            pending: Arc::clone(&store.pending),
            filled: Arc::clone(&store.filled),
        };
        Ok((store, recent, writer.run()))
    }
}

impl ReportStore for ReportMap {
    fn save(&self, name: &str, report: &FailoverReport) {
        let mut open = self.open.lock();
        if open.insert(name.into()) {
            (self.on_report)(report, false);
        }
        if report.closed {
            (self.on_report)(report, true);
        }
        drop(open);
        self.pending.lock().insert(name.into(), report.clone());
        self.filled.notify_one();
    }

    fn location(&self, name: &str) -> String {
        format!("configmap/{}/{name}", self.name)
    }
}

fn data(map: &DynamicObject) -> BTreeMap<String, String> {
    let data = map.data.get("data").cloned().unwrap_or_default();
    serde_json::from_value(data).unwrap_or_default()
}

/// Returns the number of the latest failure among these reports.
fn latest_failure<'r>(
    reports: impl Iterator<Item = (&'r String, &'r FailoverReport)>,
) -> Option<u32> {
    let failures = reports.filter(|(_, report)| report.is_failure());
    failures.map(|(name, _)| number_of(name)).max()
}

struct Writer {
    runtime: Arc<KubernetesRuntime>,
    target: Target,
    kept: Vec<String>,
    /// Number of the latest failure.
    failure: Option<u32>,
    pending: Pending,
    filled: Arc<Notify>,
}

impl Writer {
    async fn run(mut self) {
        loop {
            self.filled.notified().await;
            let batch = std::mem::take(&mut *self.pending.lock());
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
    fn put_back(&self, batch: BTreeMap<String, FailoverReport>) {
        let mut pending = self.pending.lock();
        for (name, report) in batch {
            pending.entry(name).or_insert(report);
        }
    }

    async fn write(&mut self, batch: &BTreeMap<String, FailoverReport>) -> Result<(), Error> {
        let mut names = self.kept.clone();
        names.extend(
            batch
                .keys()
                .filter(|name| !self.kept.contains(name))
                .cloned(),
        );
        names.sort_by_key(|name| number_of(name));
        self.failure = self.failure.max(latest_failure(batch.iter()));
        let dropped = trim(&mut names, KEPT, |name| {
            Some(number_of(name)) == self.failure
        });
        let mut data: BTreeMap<&str, Value> = BTreeMap::new();
        for (name, report) in batch {
            let text = serde_json::to_string(report).map_err(|source| Error::Encode {
                what: "a failover report",
                source,
            })?;
            data.insert(name, text.into());
        }
        data.extend(dropped.iter().map(|name| (name.as_str(), Value::Null)));
        let (writes, desired) = (self.runtime.writes(), self.runtime.desired());
        let found = writes.read(&desired, &self.target).await;
        let map = writes.record(&self.target, found)?.ok_or_else(|| {
            let (kind, name) = (self.target.kind, self.target.name.clone());
            Error::NotCreated { kind, name }
        })?;
        let change = json!({ "data": data });
        writes
            .merge(&desired, &self.target, &map.metadata, change)
            .await?;
        self.kept = names;
        Ok(())
    }
}

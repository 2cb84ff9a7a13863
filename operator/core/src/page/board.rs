//! The latest state of every resource. A resource is listed for as long as its controller holds its panel.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use serde_json::{Value, json};
use tandem_api::FleetStatus;
use tandem_plan::Observed;

use super::history::{History, Reading};
use crate::journal::Journal;
use crate::system::clock::unix_ms;

/// All resources of this process.
#[derive(Debug, Clone, Default)]
pub struct Board(Arc<Mutex<BTreeMap<String, Weak<Panel>>>>);

/// The state of one resource on the page.
#[derive(Debug)]
pub struct Panel {
    /// Kind, namespace if there is one, and name, separated by `/`.
    pub id: String,
    journal: Arc<Journal>,
    status: Mutex<FleetStatus>,
    history: Mutex<History>,
}

impl Board {
    pub fn add(&self, kind: &str, name: &str, journal: &Arc<Journal>) -> Arc<Panel> {
        let panel = Arc::new(Panel {
            id: format!("{kind}/{name}"),
            journal: Arc::clone(journal),
            status: Mutex::default(),
            history: Mutex::default(),
        });
        let mut all = self.0.lock();
        all.retain(|_, panel| panel.strong_count() > 0);
        all.insert(panel.id.clone(), Arc::downgrade(&panel));
        panel
    }

    pub(super) fn list(&self) -> Vec<Value> {
        let entry = |panel: Arc<Panel>| json!({"id": panel.id, "ready": panel.status.lock().holds("Ready")});
        self.0
            .lock()
            .values()
            .filter_map(Weak::upgrade)
            .map(entry)
            .collect()
    }

    pub(super) fn describe(&self, id: &str) -> Option<Value> {
        let panel = self.0.lock().get(id)?.upgrade()?;
        let reports = panel.journal.recent().into_iter();
        let failovers: Vec<Value> = reports
            .map(|(report, _)| json!({"at": report.lost_at_ms, "text": report.headline(), "phases": report.phases}))
            .collect();
        let status = panel.status.lock().clone();
        let samples = panel.history.lock().samples();
        Some(json!({"status": status, "failovers": failovers, "samples": samples}))
    }
}

impl Panel {
    /// Stores the result of a reconcile.
    pub fn update(&self, status: FleetStatus, observed: &Observed) {
        self.history
            .lock()
            .record(unix_ms(), || Reading::of(&status, observed));
        *self.status.lock() = status;
    }
}

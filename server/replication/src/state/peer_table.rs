//! The latest status from each other instance's client port, and the last error of any question.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tandem_lock::Mutex;
use tandem_proto::Address;
use tandem_proto::status::InstanceStatus;
use tokio::sync::watch;
use tokio::time::Instant;

/// Time after which an address that is no longer asked is forgotten.
const FORGET_AFTER: Duration = Duration::from_mins(10);

/// The result of a question to an instance's client port.
#[derive(Debug, Clone)]
pub struct Sighting {
    /// `None` if the instance has stopped answering.
    pub status: Option<Arc<InstanceStatus>>,
    /// When the question was sent, or when it failed. The status is at least this new.
    pub at: Instant,
}

#[derive(Debug)]
struct Entry {
    sighting: Option<Sighting>,
    /// Why the last question has failed, if it has.
    error: Option<String>,
    /// Why the last exchange of cards has failed, if it has.
    link_error: Option<String>,
    used: Instant,
}

/// The answers to all questions, whichever task has asked them.
#[derive(Debug, Default)]
pub(crate) struct PeerTable {
    entries: Mutex<BTreeMap<Address, Entry>>,
    news: watch::Sender<()>,
}

impl PeerTable {
    /// Notes a sighting, unless a later one is known.
    pub(crate) fn note(&self, address: &Address, sighting: Sighting) {
        self.change(address, |entry| {
            if entry
                .sighting
                .as_ref()
                .is_some_and(|it| it.at > sighting.at)
            {
                return;
            }
            entry.sighting = Some(sighting);
        });
        self.news.send_replace(());
    }

    /// Notes whether and why a question has failed. The sighting stays, because the timeout may have been short.
    pub(crate) fn note_error(&self, address: &Address, error: Option<String>) {
        self.change(address, |entry| entry.error = error);
    }

    /// Notes whether and why the link port has failed. Returns whether that has begun or ended.
    pub(crate) fn note_link_error(&self, address: &Address, error: Option<String>) -> bool {
        let mut has_changed = false;
        self.change(address, |entry| {
            has_changed = entry.link_error.is_some() != error.is_some();
            entry.link_error = error;
        });
        has_changed
    }

    pub(crate) fn link_error(&self, address: &Address) -> Option<String> {
        self.entries.lock().get(address)?.link_error.clone()
    }

    pub(crate) fn sighting(&self, address: &Address) -> Option<Sighting> {
        self.entries.lock().get(address)?.sighting.clone()
    }

    pub(crate) fn error(&self, address: &Address) -> Option<String> {
        self.entries.lock().get(address)?.error.clone()
    }

    /// Returns a receiver that is notified of each sighting.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.news.subscribe()
    }

    fn change(&self, address: &Address, change: impl FnOnce(&mut Entry)) {
        let now = Instant::now();
        let mut entries = self.entries.lock();
        entries.retain(|_, it| now.duration_since(it.used) < FORGET_AFTER);
        let entry = entries.entry(address.clone()).or_insert(Entry {
            sighting: None,
            error: None,
            link_error: None,
            used: now,
        });
        entry.used = now;
        change(entry);
    }
}

//! The partitions that this instance is fetching from other shards.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Default)]
struct Fetch {
    /// Whether the old shard was asked for the partition, and may send its clients here.
    is_asked: bool,
    /// Reason why the copy waits or has failed.
    reason: String,
}

/// The progress of each partition, by number.
#[derive(Debug, Default, Clone)]
pub(crate) struct Arrivals(Arc<Mutex<BTreeMap<u32, Fetch>>>);

/// Keeps the progress of a partition until it is dropped.
#[derive(Debug)]
pub(crate) struct Fetching(Arrivals, u32);

impl Arrivals {
    pub(crate) fn begin(&self, partition: u32) -> Fetching {
        Fetching(self.clone(), partition)
    }

    pub(crate) fn set_asked(&self, partition: u32, is_asked: bool) {
        self.0.lock().entry(partition).or_default().is_asked = is_asked;
    }

    pub(crate) fn is_asked(&self, partition: u32) -> bool {
        self.0.lock().get(&partition).is_some_and(|it| it.is_asked)
    }

    pub(crate) fn explain(&self, partition: u32, reason: &str) {
        reason.clone_into(&mut self.0.lock().entry(partition).or_default().reason);
    }

    pub(crate) fn reason(&self, partition: u32) -> String {
        let all = self.0.lock();
        let fetch = all.get(&partition);
        fetch.map(|it| it.reason.clone()).unwrap_or_default()
    }
}

impl Drop for Fetching {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

//! The partitions that this instance is fetching from other shards.

use std::collections::BTreeMap;
use tandem_lock::Mutex;
use tandem_proto::StoredDatabase;
use tandem_proto::status::transfer::TransferStatus;
use tokio::sync::Notify;

#[derive(Debug, Default)]
struct Fetch {
    /// Whether the old shard was asked for the partition, and may send its clients here.
    is_asked: bool,
    /// Reason why the copy waits or has failed.
    reason: String,
    transfer: Option<TransferStatus>,
}

/// The progress of the partitions.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    by_number: Mutex<BTreeMap<StoredDatabase, Fetch>>,
    /// Signalled when the layout has changed, or a partition was asked for.
    pub(crate) changed: Notify,
}

/// Keeps the progress of a partition until it is dropped.
#[derive(Debug)]
pub(crate) struct Fetching<'a>(&'a Arrivals, StoredDatabase);

impl Arrivals {
    pub(crate) fn begin(&self, partition: StoredDatabase) -> Fetching<'_> {
        Fetching(self, partition)
    }

    pub(crate) fn set_asked(&self, partition: StoredDatabase, is_asked: bool) {
        self.by_number.lock().entry(partition).or_default().is_asked = is_asked;
    }

    pub(crate) fn is_asked(&self, partition: StoredDatabase) -> bool {
        self.by_number
            .lock()
            .get(&partition)
            .is_some_and(|it| it.is_asked)
    }

    pub(crate) fn explain(&self, partition: StoredDatabase, reason: &str) {
        reason.clone_into(&mut self.by_number.lock().entry(partition).or_default().reason);
    }

    pub(crate) fn set_transfer(&self, partition: StoredDatabase, transfer: Option<TransferStatus>) {
        self.by_number.lock().entry(partition).or_default().transfer = transfer;
    }

    pub(crate) fn transfer(&self, partition: StoredDatabase) -> Option<TransferStatus> {
        self.by_number.lock().get(&partition)?.transfer
    }

    pub(crate) fn reason(&self, partition: StoredDatabase) -> String {
        let all = self.by_number.lock();
        let fetch = all.get(&partition);
        fetch.map_or_default(|it| it.reason.clone())
    }
}

impl Drop for Fetching<'_> {
    fn drop(&mut self) {
        self.0.by_number.lock().remove(&self.1);
    }
}

//! The requests of `COMPACT` that their databases have not stored yet.

use std::collections::VecDeque;

use tandem_lock::Mutex;

/// Stored numbers of databases. The first stays until it has been served, so that `INFO` shows no gap.
#[derive(Debug, Default)]
pub(crate) struct CompactRequests(Mutex<VecDeque<u32>>);

impl CompactRequests {
    pub(crate) fn add(&self, database: u32) {
        let mut queue = self.0.lock();
        // The checkpoint of the first may have begun before the client's last write.
        if !queue.iter().skip(1).any(|waiting| *waiting == database) {
            queue.push_back(database);
        }
    }

    pub(crate) fn first(&self) -> Option<u32> {
        self.0.lock().front().copied()
    }

    pub(crate) fn remove_first(&self) {
        self.0.lock().pop_front();
    }
}

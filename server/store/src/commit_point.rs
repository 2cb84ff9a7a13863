//! The positions in a log that quorum mode compares; see [`Database::committed`](crate::Database::committed).

use crate::lsn::{AtomicLsn, Lsn};
use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Debug)]
pub(crate) struct CommitPoint {
    /// Whether the database is in quorum mode. Otherwise every record counts as committed.
    pub(crate) is_tracked: AtomicBool,
    pub(crate) committed: AtomicLsn,
    /// LSN after the last record. Stored under the commit lock, before the effects of the record are visible.
    pub(crate) last_record: AtomicLsn,
}

impl CommitPoint {
    pub(crate) fn new(last_record: Lsn) -> Self {
        Self {
            is_tracked: AtomicBool::new(false),
            committed: AtomicLsn::new(Lsn::ZERO),
            last_record: AtomicLsn::new(last_record),
        }
    }

    /// Notes that the state was replaced at this LSN. The new state is not known to be committed.
    pub(crate) fn restart_at(&self, head: Lsn) {
        self.committed.store(Lsn::ZERO, Ordering::Release);
        self.last_record.store(head, Ordering::Release);
    }
}

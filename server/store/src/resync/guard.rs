//! The right to build a second state beside a database, which one full resync has at a time.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::database::Database;
use crate::error::ResyncError;
use crate::lsn::Lsn;

/// Dropping it releases the log, the memory and the writers that the second state has held back.
pub(super) struct ResyncGuard(Arc<Database>);

impl ResyncGuard {
    pub(super) fn take(database: &Arc<Database>) -> Result<Self, ResyncError> {
        if database.resyncing.swap(true, Ordering::AcqRel) {
            return Err(ResyncError::InProgress);
        }
        Ok(Self(Arc::clone(database)))
    }
}

impl Drop for ResyncGuard {
    fn drop(&mut self) {
        let database = &self.0;
        database.pin.store(Lsn::MAX, Ordering::Release);
        database.side_bytes.store(0, Ordering::Relaxed);
        database.catch_up_rate.store(None);
        *database.switch_due.lock() = None;
        database.resyncing.store(false, Ordering::Release);
    }
}

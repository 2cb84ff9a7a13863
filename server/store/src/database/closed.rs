//! A closed database accepts records of other instances and local heartbeats, but no local writes.

use super::Database;
use crate::error::StoreError;
use std::sync::atomic::Ordering;

impl Database {
    /// Fails if the database is closed.
    #[inline]
    pub fn check_open(&self) -> Result<(), StoreError> {
        if !self.place().is_served() {
            return Err(StoreError::Moved(self.number));
        }
        if self.closed.load(Ordering::Relaxed) {
            return Err(StoreError::Closed(self.number));
        }
        Ok(())
    }

    /// Closes or opens the database. Once this returns, no write that was under way gets a sequence.
    pub(crate) fn set_closed(&self, is_closed: bool) {
        let _joints = self.between_joints();
        let _commit = self.commit();
        self.closed.store(is_closed, Ordering::Relaxed);
    }
}

//! The data of the tally of expired fields, as an object holds it. `tally.rs` keeps it up to date.

use super::table::Table;
use crate::stamp::Stamp;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The fields of a hash at one time.
#[derive(Debug, Clone, Default)]
pub(super) struct Tally {
    pub(super) now: Stamp,
    pub(super) expired_count: usize,
    /// Names of the other fields. Built on demand, and dropped when they are the majority.
    pub(super) live: Option<Table>,
}

/// The place of a tally in an object. No other lock is taken while it is held, except to read a page.
#[derive(Debug, Default)]
pub(crate) struct TallySlot(Mutex<Option<Box<Tally>>>);

impl TallySlot {
    #[inline]
    pub(super) fn clear(&mut self) {
        *self.get_mut() = None;
    }

    #[inline]
    pub(super) fn get_mut(&mut self) -> &mut Option<Box<Tally>> {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Option<Box<Tally>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clone for TallySlot {
    fn clone(&self) -> Self {
        Self(Mutex::new(self.lock().clone()))
    }
}

//! The goal of a new replica's first copy.

use std::sync::atomic::{AtomicBool, Ordering};
use tandem_link::Frontier;
use tandem_lock::{Mutex, order};
use tandem_proto::StoredDatabase;

/// The records that a new replica waits for.
#[derive(Debug, Default)]
pub struct FirstCopy {
    /// Whether there is a goal. Every command reads this.
    pub(crate) is_begun: AtomicBool,
    pub(crate) goal: Mutex<Option<Goal>, order::Innermost>,
}

#[derive(Debug, Clone)]
pub(crate) struct Goal {
    pub(crate) records: Vec<(StoredDatabase, Frontier)>,
    /// Uptime at the first welcome.
    pub(crate) begun_ms: u64,
}

impl FirstCopy {
    /// Whether the copy may be incomplete.
    #[inline]
    pub fn is_begun(&self) -> bool {
        self.is_begun.load(Ordering::Acquire)
    }
}

//! The goal of a new replica's first copy.

use crate::base::machine::uptime_ms;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_link::Frontier;
use tandem_lock::{Mutex, order};
use tandem_proto::StoredDatabase;

/// The records that a new replica waits for.
#[derive(Debug)]
pub struct FirstCopy {
    /// Whether a primary has welcomed this process.
    pub(crate) is_welcomed: AtomicBool,
    /// Whether there is a goal. Every command reads this.
    pub(crate) is_begun: AtomicBool,
    pub(crate) goal: Mutex<Option<Goal>, order::Innermost>,
}

#[derive(Debug, Clone)]
pub(crate) struct Goal {
    /// `None` from a restart until the next welcome.
    pub(crate) records: Option<Vec<(StoredDatabase, Frontier)>>,
    /// Uptime at the first welcome, or at the restart.
    pub(crate) begun_ms: u64,
}

impl FirstCopy {
    pub(crate) fn resume(is_unfinished: bool) -> Self {
        let goal = is_unfinished.then(|| Goal {
            records: None,
            begun_ms: uptime_ms(),
        });
        Self {
            is_welcomed: AtomicBool::new(false),
            is_begun: AtomicBool::new(is_unfinished),
            goal: Mutex::new(goal),
        }
    }

    /// Whether the copy may be incomplete.
    #[inline]
    pub fn is_begun(&self) -> bool {
        self.is_begun.load(Ordering::Acquire)
    }
}

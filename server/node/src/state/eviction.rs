//! Eviction state that commands read without a lock. The memory thread updates it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::instance::Instance;

/// Error of a command that would add data to a full cache. Clients match its wording.
const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// The state of a cache.
#[derive(Debug, Default)]
pub(crate) struct EvictionState {
    /// Whether reads count as uses.
    pub(crate) counts_reads: AtomicBool,
    /// Whether the data exceeds its bound and no key may be evicted.
    pub(crate) is_full: AtomicBool,
    /// Size of the data that counts against the bound.
    pub(crate) data_bytes: AtomicU64,
}

/// Error of a command that would add data to a full volume.
pub(crate) const OUT_OF_SPACE: &str =
    "MISCONF no space left on the log's device: writes are refused until there is space again";

impl EvictionState {
    /// Returns the error for commands that add data, while the cache or the volume is full.
    #[inline]
    pub(crate) fn refusal(&self, instance: &Instance) -> Option<&'static str> {
        if instance.is_short_of_space() {
            return Some(OUT_OF_SPACE);
        }
        self.is_full
            .load(Ordering::Relaxed)
            .then_some(OUT_OF_MEMORY)
    }
}

//! Eviction state that commands read without a lock. The memory thread updates it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Error of a command that would add data to a full cache. Clients match its wording.
pub(crate) const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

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

impl EvictionState {
    /// Whether commands that add data are rejected.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }
}

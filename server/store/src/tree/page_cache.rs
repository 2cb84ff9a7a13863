//! Decides whether blocks of rows are read through the kernel's page cache, or past it.
//!
//! A direct read costs less processor time, but leaves nothing in the page cache. It is chosen only if the tables are much
//! larger than that cache, and the same blocks are seldom needed again. The real cache cannot show the latter while it is
//! bypassed, so a model of it follows a sample of the blocks.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

/// Size of the tables, as a multiple of the page cache, above which it may be bypassed.
const OVERSIZE: u64 = 4;
/// Room that a block takes in the page cache. It is not aligned, so it covers two pages.
const BLOCK_BYTES: u64 = 8 << 10;
/// Number of blocks that the model holds.
const SLOTS: u64 = 1024;
/// Number of samples over which the hit rate is averaged, and the value of a rate of 1.
const WINDOW: u32 = 256;
const ALL_HITS: u32 = WINDOW * WINDOW;
/// Hit rate from which the page cache is used.
const HITS_MIN: u32 = ALL_HITS / 8;

/// When blocks of rows are read past the page cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bypass {
    /// For no block.
    Never,
    /// For every block that the page cache does not have.
    Always,
    /// If a page cache of this many bytes would be of little use.
    Beyond(u64),
}

/// The model of the page cache. Concurrent updates may lose a sample.
pub(super) struct PageCache {
    /// 0 for [`Bypass::Always`], and the largest number for [`Bypass::Never`].
    room_bytes: AtomicU64,
    /// Parts of the hashes of the sampled blocks that it would hold.
    slots: Box<[AtomicU32]>,
    hits: AtomicU32,
}

impl PageCache {
    pub(super) fn new() -> Self {
        Self {
            room_bytes: AtomicU64::new(u64::MAX),
            slots: (0..SLOTS).map(|_| AtomicU32::new(0)).collect(),
            hits: AtomicU32::new(0),
        }
    }

    pub(super) fn set_bypass(&self, bypass: Bypass) {
        let room_bytes = match bypass {
            Bypass::Never => u64::MAX,
            Bypass::Always => 0,
            Bypass::Beyond(bytes) => bytes.max(1),
        };
        self.room_bytes.store(room_bytes, Relaxed);
    }

    pub(super) fn is_too_small_for(&self, table_bytes: u64) -> bool {
        table_bytes > self.room_bytes.load(Relaxed).saturating_mul(OVERSIZE)
    }

    /// Whether data of this size would take at most half of it.
    pub(super) fn has_room_for(&self, bytes: u64) -> bool {
        bytes <= self.room_bytes.load(Relaxed) / 2
    }

    pub(super) fn is_bypassed(&self, table_bytes: u64) -> bool {
        let is_forced = self.room_bytes.load(Relaxed) == 0;
        self.is_too_small_for(table_bytes) && (is_forced || self.hits.load(Relaxed) < HITS_MIN)
    }

    /// Notes that the block with this hash is needed.
    pub(super) fn note(&self, hash: u64) {
        // The sample is to all blocks as the model is to the real cache.
        let capacity = self.room_bytes.load(Relaxed) / BLOCK_BYTES;
        if (hash >> 32).saturating_mul(capacity) >= SLOTS << 32 {
            return;
        }
        let tag = (hash / SLOTS) as u32;
        let is_hit = self.slots[(hash % SLOTS) as usize].swap(tag, Relaxed) == tag;
        let hits = self.hits.load(Relaxed);
        let hits = hits - hits / WINDOW + u32::from(is_hit) * (ALL_HITS / WINDOW);
        self.hits.store(hits, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOM_BYTES: u64 = 128 << 20;
    const TABLE_BYTES: u64 = 16 * ROOM_BYTES;

    fn read_among(cache: &PageCache, bytes: u64) {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..100_000 {
            let block = random.u64(..bytes / (4 << 10));
            cache.note(fastrand::Rng::with_seed(block).u64(..));
        }
    }

    #[test]
    fn the_page_cache_is_bypassed_only_while_it_would_seldom_hit() {
        let cache = PageCache::new();
        cache.set_bypass(Bypass::Beyond(ROOM_BYTES));
        assert!(!cache.is_bypassed(2 * ROOM_BYTES));
        for (used_bytes, is_bypassed) in [
            (TABLE_BYTES, true),
            (ROOM_BYTES, false),
            (TABLE_BYTES, true),
        ] {
            read_among(&cache, used_bytes);
            assert_eq!(cache.is_bypassed(TABLE_BYTES), is_bypassed);
        }
    }

    #[test]
    fn a_fixed_choice_ignores_the_hit_rate() {
        let cache = PageCache::new();
        assert!(!cache.is_bypassed(TABLE_BYTES));
        cache.set_bypass(Bypass::Always);
        read_among(&cache, 1 << 20);
        assert!(cache.is_bypassed(1));
    }
}

//! Memory accounting and unloading.

use super::Cells;
use crate::background::yield_core;
use crate::flags;
use crate::hash::hash_key;
use crate::stripe::{Header, LARGE_BYTES};
use crate::unsaved::Unsaved;
use smallvec::SmallVec;
use std::time::{Duration, Instant};

/// Time for which the most recently used large object is kept.
const LARGE_KEPT: Duration = Duration::from_secs(10);
/// Number of elements whose leaves are checked under one lock of their stripe.
const COOLED_ELEMENTS: usize = 16 << 10;

impl Cells {
    /// Returns the heap bytes of all objects and tables, and the part that cannot be unloaded.
    pub fn memory(&self) -> (usize, Unsaved) {
        let (mut bytes, mut unsaved) = (0, Unsaved::default());
        for stripe in &self.stripes {
            let stripe = stripe.lock();
            bytes += stripe.bytes + stripe.table_bytes();
            unsaved += stripe.unsaved;
            unsaved.tables += stripe.table_bytes();
        }
        let tree = self.tree();
        unsaved.read += tree.pages().changed_bytes();
        let superseded = self.snapshots.superseded_bytes(unsaved.copied);
        (bytes + tree.pages().held_bytes() + superseded, unsaved)
    }

    /// Returns the slices of a stripe in which unloading may gain something, one bit each.
    pub fn unloadable(&self, at: usize) -> u64 {
        let stripe = self.stripes[at].lock();
        let is_all_dirty = stripe.bytes > 0 && stripe.bytes == stripe.unsaved.dirty;
        if is_all_dirty && stripe.paged.is_empty() {
            0
        } else {
            stripe.occupied()
        }
    }

    /// Unloads clean objects that were not used since the last pass over this slice, and then leaves of the large
    /// ones that are left, up to about `wanted` bytes. Returns the bytes gained.
    pub fn unload_slice(&self, at: usize, slice: usize, wanted: usize) -> usize {
        yield_core();
        let tree = self.tree();
        let mut stripe = self.stripes[at].lock();
        let before = stripe.bytes + tree.pages().held_bytes();
        stripe.unload(slice, |mut object| {
            let flags = object.flags();
            if flags & (flags::DIRTY | flags::FLUSHING) != 0 {
                return true;
            }
            let is_touched = flags & flags::TOUCHED != 0;
            object.set_flags(flags & !flags::TOUCHED);
            let is_large = object.heap_bytes() > LARGE_BYTES || object.has_many_pages();
            let is_kept = is_large && self.keeps_large(&object, is_touched);
            is_touched || is_kept
        });
        // Objects take their cached pages with them. Other threads may have cached some meanwhile.
        let gained = before.saturating_sub(stripe.bytes + tree.pages().held_bytes());
        let mut paged: SmallVec<u64, 4> = stripe.paged_in(slice).collect();
        paged.retain(|hash| stripe.keep_paged(*hash));
        // A search of many small collections is not worth a few leaves.
        let is_worth_a_search = paged.len() <= 1 || tree.pages().held_bytes() >= stripe.bytes;
        drop(stripe);
        if !is_worth_a_search {
            return gained;
        }
        gained + self.unload_leaves(at, &paged, wanted.saturating_sub(gained))
    }

    /// Unloads leaves of the collections with these hashes, up to about `wanted` bytes. Returns the bytes gained.
    fn unload_leaves(&self, at: usize, paged: &[u64], wanted: usize) -> usize {
        let mut gained = 0;
        for &hash in paged {
            let mut passed = 0;
            while gained < wanted {
                yield_core();
                let mut stripe = self.stripes[at].lock();
                let Some((bytes, count)) = stripe.cool(hash, COOLED_ELEMENTS) else {
                    break;
                };
                gained += bytes;
                passed += COOLED_ELEMENTS;
                if passed >= count {
                    break;
                }
            }
        }
        gained
    }

    /// Whether a large object stays although it was not used since the last pass. One that does not fit would
    /// otherwise be read and written whole for each change.
    fn keeps_large(&self, object: &Header<'_>, is_touched: bool) -> bool {
        let (hash, now) = (hash_key(object.key()), Instant::now());
        let mut last = self.last_large.lock();
        if is_touched {
            *last = Some((hash, now));
        }
        last.is_some_and(|(of, at)| of == hash && now.duration_since(at) < LARGE_KEPT)
    }
}

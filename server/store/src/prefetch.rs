//! CPU prefetching. The keys of a batch of commands are prefetched before the commands run, so that their cache misses
//! overlap.

use hashbrown::HashTable;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use tandem_merge::Object;

/// Size of a cache line on all supported processors.
const LINE_BYTES: usize = 64;
/// Cache lines prefetched per object. The hardware prefetcher continues from there.
const LINES_MAX: usize = 4;
/// Cache lines prefetched per leaf. An insertion moves most of a leaf.
const LEAF_LINES_MAX: usize = 48;

/// The last known address of a hash table, for prefetching without its lock. Taking a lock would wait for all earlier
/// cache misses.
///
/// This assumes the layout of `hashbrown`: slots grow downwards from the address at which the tags begin. A hint that
/// is wrong or out of date only wastes a prefetch.
#[derive(Debug, Default)]
pub(crate) struct TableHint {
    /// The address of the tags and the number of slots.
    content: AtomicU64,
    /// The address of the table itself.
    head: AtomicUsize,
}

impl TableHint {
    /// Number of address bits. The bits above hold the logarithm of the number of slots.
    const ADDRESS_BITS: u32 = 58;

    /// Updates the hint, and returns the first object that may have this hash.
    #[inline]
    pub(crate) fn look<'t>(&self, table: &'t HashTable<Object>, hash: u64) -> Option<&'t Object> {
        let index = table.iter_hash_buckets(hash).next()?;
        let object = table.get_bucket(index)?;
        let tags = std::ptr::from_ref(object).wrapping_add(index + 1).addr() as u64;
        let hint = tags | u64::from(table.num_buckets().trailing_zeros()) << Self::ADDRESS_BITS;
        // A table moves without its slots when its stripe gets another slice.
        let head = std::ptr::from_ref(table).addr();
        if self.content.load(Ordering::Relaxed) != hint || self.head.load(Ordering::Relaxed) != head
        {
            self.content.store(hint, Ordering::Relaxed);
            self.head.store(head, Ordering::Relaxed);
        }
        Some(object)
    }

    /// Returns the addresses of the table, and of the tag and the slot at which the search for a hash begins.
    #[inline]
    pub(crate) fn addresses(&self, hash: u64) -> Option<[usize; 3]> {
        let hint = self.content.load(Ordering::Relaxed);
        let tags = (hint & ((1 << Self::ADDRESS_BITS) - 1)) as usize;
        let index = hash as usize & ((1 << (hint >> Self::ADDRESS_BITS)) - 1);
        let slot = tags.checked_sub((index + 1) * size_of::<Object>())?;
        Some([self.head.load(Ordering::Relaxed), tags + index, slot])
    }
}

/// Prefetches objects, given by address and size. The first line of each comes before all others, so that their TLB
/// misses overlap.
#[inline]
pub(crate) fn prefetch_objects(objects: &[(*const u8, usize)]) {
    for (at, _) in objects {
        line(*at);
    }
    for (at, bytes) in objects {
        lines(*at, *bytes, 1..LINES_MAX);
    }
}

/// Prefetches a leaf.
#[inline]
pub(crate) fn prefetch_leaf(leaf: &[u8]) {
    if !leaf.is_empty() {
        lines(leaf.as_ptr(), leaf.len(), 0..LEAF_LINES_MAX);
    }
}

/// Prefetches the cache line at an address, which need not be valid.
#[inline]
pub(crate) fn prefetch_address(address: usize) {
    line(std::ptr::without_provenance(address));
}

/// Prefetches all cache lines of a value.
#[inline]
pub(crate) fn prefetch_whole<T>(value: &T) {
    let bytes = size_of::<T>();
    lines(std::ptr::from_ref(value).cast(), bytes, 0..bytes);
}

/// Prefetches the first cache lines of `bytes` bytes at an address.
#[inline]
pub(crate) fn prefetch<T>(at: *const T, bytes: usize) {
    lines(at.cast(), bytes, 0..LINES_MAX);
}

#[inline]
fn lines(at: *const u8, bytes: usize, numbers: Range<usize>) {
    let before = at.addr() % LINE_BYTES;
    let end = (before + bytes).min(numbers.end * LINE_BYTES);
    let mut offset = numbers.start * LINE_BYTES;
    while offset < end {
        line(at.wrapping_sub(before).wrapping_add(offset));
        offset += LINE_BYTES;
    }
}

#[cfg(target_arch = "x86_64")]
#[expect(
    unsafe_code,
    reason = "the instruction is offered as an unsafe function"
)]
#[inline]
fn line(at: *const u8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: SSE is part of x86_64; the instruction reads and writes nothing that a program can
    // see, and never faults, whatever the address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(at.cast()) }
}

#[cfg(not(target_arch = "x86_64"))]
#[inline]
fn line(_: *const u8) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_predicts_the_slots_of_a_table() {
        let (mut table, hint) = (HashTable::with_capacity(1000), TableHint::default());
        assert_eq!(hint.addresses(7), None);
        // Hashes that collide neither in their slots nor in their tags.
        let hashes = [3, 500, 999].map(|index: u64| index | index << 57);
        for hash in hashes {
            table.insert_unique(hash, Object::default(), |_| 0);
        }
        assert!(hint.look(&table, hashes[0]).is_some());
        for hash in hashes {
            let object = table.find(hash, |_| true).unwrap();
            let [_, _, slot] = hint.addresses(hash).unwrap();
            assert_eq!(slot, std::ptr::from_ref(object).addr());
        }
    }
}

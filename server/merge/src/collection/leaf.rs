//! A leaf of [`Rows`](super::rows::Rows): elements in order, packed into one allocation. Unused bytes may follow.
//!
//! ```text
//! flags u8 | count u8 | base: dot, stamp | key u64 × count, if keyed | end u16 or u32 × count | element × count
//! element = form and length of the name u8 | [rest of that length] | length of the value
//!           | [dot and stamp, as differences from the base] | name | value | [cell]
//! ```
//! An element that was written by the same record as the base needs no dot. A leaf that is a whole collection or
//! part of a list has no keys: they are computed when needed. A small collection may use the denser form of [`slots`].

mod builder;
mod check;
mod convert;
mod run;
mod slots;
mod splice;

pub(crate) use builder::LeafBuilder;
pub(crate) use run::Run;
pub(crate) use splice::Splice;

use super::order::{Order, Target};
use crate::cell::Cell;
use crate::cell::written::{WRITTEN_BYTES, Written, u32_at, u64_at, written_at};
use crate::codec::{take_varint, unzigzag, zigzag};
use crate::origin::OriginIndex;
use slots::Slots;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

/// Maximum number of elements in a leaf.
pub(crate) const ROWS_MAX: usize = 64;
/// Size in bytes at which any leaf is full. Only a leaf with a single element may be larger.
pub(crate) const BYTES_MAX: usize = 4096;

/// The most bytes that a leaf may have, unless it has a single element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Limit {
    /// [`BYTES_MAX`]. For a whole collection, and for one that is mostly changed at its ends.
    Wide,
    /// For a tree that is changed anywhere. Each change writes a whole leaf to disk, so that has about 1 KiB of names
    /// and values. Short elements fill all rows before they reach it, which keeps their share of the inner nodes small.
    Narrow,
}

impl Limit {
    /// Returns the limit for the leaves of a tree that has several.
    #[inline]
    pub(crate) fn of(order: Order<'_>) -> Self {
        if order.is_queue() {
            Self::Wide
        } else {
            Self::Narrow
        }
    }

    /// Returns the limit in bytes for a leaf with this many elements.
    #[inline]
    pub(crate) fn bytes(self, len: usize) -> usize {
        const CONTENT_BYTES: usize = 1024;
        /// A little more than the usual size of an element besides its name and value.
        const OVERHEAD_BYTES: usize = 24;
        /// Two elements of a kilobyte still share a leaf, which halves the number of their pages.
        const PAIR_BYTES: usize = 2560;
        match self {
            Self::Wide => BYTES_MAX,
            Self::Narrow if len <= 2 => PAIR_BYTES,
            Self::Narrow => CONTENT_BYTES + OVERHEAD_BYTES * len,
        }
    }
}

/// Overhead of an `Arc` allocation in bytes: its reference counts.
pub(crate) const SHARED_BYTES: usize = 16;

const HEAD: usize = 2 + WRITTEN_BYTES;
/// Upper bounds in bytes for an element's key and end offset, and for its form, lengths, dot and stamp.
const LISTED_BYTES_MAX: usize = 12;
const ROW_HEAD_MAX: usize = 48;
/// Cache lines that hold the keys and ends of a full leaf.
const FETCHED_LINES: usize = 12;
/// Number of names up to which comparing all of them takes less than hashing a few.
const SCANNED_MAX: usize = 24;
const KEYED: u8 = 1;
const WIDE: u8 = 2;
const SLOTTED: u8 = 4;

/// Written by the base's record.
const SAME: u8 = 0;
/// Written by the base's origin.
const NEAR: u8 = 1;
/// Written by another origin.
const FAR: u8 = 2;
/// An encoded cell follows the value.
const FULL: u8 = 3;
/// Name length from which the remainder follows as a separate varint.
const SHORT_NAME: usize = 63;

/// An element, borrowed from a leaf.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeafRow<'a> {
    pub(crate) name: &'a [u8],
    /// The visible value, ignoring expiry.
    pub(crate) value: &'a [u8],
    pub(crate) content: Content<'a>,
}

/// The name and the visible value of an element.
pub(crate) type Pair<'a> = (&'a [u8], &'a [u8]);

/// Metadata of an element.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Content<'a> {
    /// The value is that of a single write.
    Plain(Written),
    /// An encoded [`Cell`] with concurrent writes or contributions.
    Full(&'a [u8]),
}

impl<'a> LeafRow<'a> {
    /// Returns the size of the value and the encoded cell, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        match self.content {
            Content::Plain(_) => self.value.len(),
            Content::Full(cell) => self.value.len() + cell.len(),
        }
    }

    /// Decodes the element's cell.
    pub(crate) fn cell(&self) -> Cell<'a> {
        match self.content {
            Content::Plain((dot, stamp)) => Cell::plain(dot, stamp, self.value),
            Content::Full(bytes) => Cell::stored(bytes),
        }
    }

    #[inline]
    fn encode(&self, base: Written) -> Encoded<'a> {
        let (form, cell): (u8, &[u8]) = match self.content {
            Content::Plain(written) if written == base => (SAME, &[]),
            Content::Plain((dot, _)) if dot.origin == base.0.origin => (NEAR, &[]),
            Content::Plain(_) => (FAR, &[]),
            Content::Full(cell) => (FULL, cell),
        };
        let length = self.name.len().min(SHORT_NAME);
        let mut out = Encoded {
            head: [0; _],
            head_len: 1,
            rest: [self.name, self.value, cell],
        };
        out.head[0] = form << 6 | length as u8;
        if length == SHORT_NAME {
            out.put_varint((self.name.len() - SHORT_NAME) as u64);
        }
        out.put_varint(self.value.len() as u64);
        if let Content::Plain((dot, stamp)) = self.content
            && form != SAME
        {
            if form == FAR {
                out.put_varint(u64::from(dot.origin.0));
            }
            let later = |new: u64, old: u64| zigzag(new.wrapping_sub(old) as i64);
            out.put_varint(later(dot.sequence, base.0.sequence));
            out.put_varint(later(stamp >> 16, base.1 >> 16));
            out.put_varint(stamp & 0xffff);
        }
        out
    }

    #[inline]
    fn read(bytes: &'a [u8], base: Written) -> Self {
        let (form, mut at) = (bytes[0] >> 6, 1);
        let mut name = usize::from(bytes[0]) & SHORT_NAME;
        if name == SHORT_NAME {
            name += take_varint(bytes, &mut at) as usize;
        }
        let value = take_varint(bytes, &mut at) as usize;
        let (mut dot, mut stamp) = base;
        if form == FAR {
            dot.origin = OriginIndex(take_varint(bytes, &mut at) as u32);
        }
        if form == NEAR || form == FAR {
            let mut later = |old: u64| {
                let difference = unzigzag(take_varint(bytes, &mut at));
                old.wrapping_add(difference as u64)
            };
            dot.sequence = later(dot.sequence);
            stamp = later(stamp >> 16) << 16;
            stamp |= take_varint(bytes, &mut at);
        }
        let (name, rest) = bytes[at..].split_at(name);
        let (value, cell) = rest.split_at(value);
        let content = if form == FULL {
            Content::Full(cell)
        } else {
            Content::Plain((dot, stamp))
        };
        Self {
            name,
            value,
            content,
        }
    }
}

/// An element that is ready to be copied into a leaf.
struct Encoded<'a> {
    /// Form, lengths, dot and stamp.
    head: [u8; ROW_HEAD_MAX],
    head_len: usize,
    /// Name, value and cell.
    rest: [&'a [u8]; 3],
}

impl Encoded<'_> {
    #[inline]
    fn put_varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.head[self.head_len] = value as u8 | 0x80;
            self.head_len += 1;
            value >>= 7;
        }
        self.head[self.head_len] = value as u8;
        self.head_len += 1;
    }

    #[inline]
    fn size(&self) -> usize {
        self.parts().iter().map(|part| part.len()).sum()
    }

    #[inline]
    fn parts(&self) -> [&[u8]; 4] {
        let [name, value, cell] = self.rest;
        [&self.head[..self.head_len], name, value, cell]
    }
}

/// The elements of a leaf.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Leaf<'a> {
    bytes: &'a [u8],
    len: usize,
    /// Offset of the array of end offsets, and the width of its entries in bytes; 0 for a leaf with slots.
    ends: usize,
    width: usize,
}

impl<'a> Leaf<'a> {
    /// Wraps the bytes of a leaf. An empty slice is an empty leaf.
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        let (flags, len) = match bytes {
            [flags, len, ..] => (*flags, usize::from(*len)),
            _ => (0, 0),
        };
        let keys = if flags & KEYED == 0 { 0 } else { 8 * len };
        Self {
            bytes,
            len,
            ends: HEAD + keys,
            width: match flags & (WIDE | SLOTTED) {
                0 => 2,
                WIDE => 4,
                _ => 0,
            },
        }
    }

    #[inline]
    fn slots(self) -> Option<Slots<'a>> {
        (self.width == 0).then_some(Slots(self.bytes))
    }

    /// Whether these bytes are a leaf with at least one element, all of which can be read. Their order is not checked.
    pub(crate) fn is_sound(bytes: &'a [u8]) -> bool {
        let leaf = Self::new(bytes);
        let first = leaf.ends + leaf.width * leaf.len;
        let is_known = bytes
            .first()
            .is_some_and(|flags| flags & !(KEYED | WIDE) == 0);
        is_known && leaf.len > 0 && first <= bytes.len() && leaf.has_valid_rows(first)
    }

    #[inline]
    pub(crate) fn len(self) -> usize {
        self.len
    }

    /// Returns the bytes that are in use.
    #[inline]
    pub(crate) fn used(self) -> &'a [u8] {
        self.bytes
            .get(..self.byte_range(0..self.len).end)
            .unwrap_or_default()
    }

    /// Returns the write to which the dots of the elements are relative.
    #[inline]
    pub(crate) fn base(self) -> Written {
        if let Some(slots) = self.slots() {
            return slots.base();
        }
        written_at(self.bytes, 2)
    }

    #[inline]
    pub(crate) fn is_full(self, limit: Limit) -> bool {
        self.len >= ROWS_MAX || self.used().len() >= limit.bytes(self.len + 1)
    }

    /// Whether the leaf can certainly take this element without a split.
    #[inline]
    pub(crate) fn has_room_for(self, row: &LeafRow<'_>) -> bool {
        let most = LISTED_BYTES_MAX + ROW_HEAD_MAX + row.name.len() + row.bytes();
        self.len < ROWS_MAX && self.slots().is_none() && self.used().len() + most <= BYTES_MAX
    }

    #[inline]
    fn is_keyed(self) -> bool {
        self.ends != HEAD
    }

    /// Returns the offset at which an element ends, relative to the start of the first element.
    #[inline]
    fn end(self, index: usize) -> usize {
        let at = self.ends + self.width * index;
        if self.width == 2 {
            usize::from(u16::from_le_bytes([self.bytes[at], self.bytes[at + 1]]))
        } else {
            u32_at(self.bytes, at) as usize
        }
    }

    /// Returns the byte range of these elements.
    #[expect(
        clippy::inline_always,
        reason = "several calls share most of their work"
    )]
    #[inline(always)]
    fn byte_range(self, rows: Range<usize>) -> Range<usize> {
        if let Some(slots) = self.slots() {
            return slots.byte_range(rows);
        }
        let first = self.ends + self.width * self.len;
        let start = |index: usize| match index {
            0 => first,
            _ => first + self.end(index - 1),
        };
        start(rows.start)..start(rows.end)
    }

    #[inline]
    pub(crate) fn row(self, index: usize) -> LeafRow<'a> {
        if let Some(slots) = self.slots() {
            return slots.row(index);
        }
        LeafRow::read(&self.bytes[self.byte_range(index..index + 1)], self.base())
    }

    /// Returns the name and value of an element. They can usually be located from its end, without decoding the dot.
    #[inline]
    pub(crate) fn pair(self, index: usize) -> Pair<'a> {
        if let Some(slots) = self.slots() {
            let [_, name, value] = slots.parts(index);
            return (name, value);
        }
        let bytes = &self.bytes[self.byte_range(index..index + 1)];
        let length = usize::from(bytes[0]) & SHORT_NAME;
        if length == SHORT_NAME || bytes[0] >> 6 == FULL {
            let row = self.row(index);
            return (row.name, row.value);
        }
        let end = bytes.len() - take_varint(bytes, &mut 1) as usize;
        (&bytes[end - length..end], &bytes[end..])
    }

    #[inline]
    pub(crate) fn name(self, index: usize) -> &'a [u8] {
        self.pair(index).0
    }

    /// Finds a name by comparing all of them, which is faster than computing the keys for a search.
    pub(crate) fn scan(self, name: &[u8]) -> Option<usize> {
        (0..self.len).find(|index| {
            let other = self.name(*index);
            other.last() == name.last() && other == name
        })
    }

    /// Returns the index of the element at a target.
    #[inline]
    pub(crate) fn find(self, target: &Target<'_>) -> Option<usize> {
        if !self.is_keyed() && self.len <= SCANNED_MAX && matches!(target.order, Order::Hash) {
            self.scan(target.name)
        } else {
            self.search(target).ok()
        }
    }

    #[inline]
    pub(crate) fn key(self, index: usize, order: Order<'_>) -> u64 {
        if self.is_keyed() {
            return u64_at(self.bytes, HEAD + 8 * index);
        }
        let (name, value) = self.pair(index);
        order.key(name, value)
    }

    /// Compares an element with a target.
    #[inline]
    pub(crate) fn compare(self, index: usize, target: &Target<'_>) -> Ordering {
        if target.order.is_queue() && !self.is_keyed() {
            let name = self.name(index);
            return target.compare(target.order.key(name, &[]), || name);
        }
        target.compare(self.key(index, target.order), || self.name(index))
    }

    /// Like [`slice::binary_search`].
    pub(crate) fn search(self, target: &Target<'_>) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.len);
        let is_queue = target.order.is_queue();
        if !is_queue {
            // One load per cache line, so that the misses overlap instead of following each other.
            let lines = self.bytes.iter().step_by(64).take(FETCHED_LINES);
            std::hint::black_box(lines.fold(0, |all, byte| all | byte));
        }
        let (keys, _) = self
            .bytes
            .get(HEAD..self.ends)
            .unwrap_or_default()
            .as_chunks();
        if keys.first() != keys.last() {
            low = keys.partition_point(|key| u64::from_le_bytes(*key) < target.key);
            high = keys.partition_point(|key| u64::from_le_bytes(*key) <= target.key);
        }
        let mut ends = [high.wrapping_sub(1), low].into_iter();
        while low < high {
            let end = if is_queue { ends.next() } else { None };
            let middle = end.unwrap_or(usize::midpoint(low, high));
            match self.compare(middle, target) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Like [`slice::partition_point`].
    pub(crate) fn partition_point(self, before: &mut impl FnMut(LeafRow<'_>) -> bool) -> usize {
        let (mut low, mut high) = (0, self.len);
        while low < high {
            let middle = usize::midpoint(low, high);
            if before(self.row(middle)) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// Splits a leaf into two of about equal size. A queue that has changed in its second half is split at the change,
    /// so that it leaves full leaves behind as it grows.
    pub(crate) fn split(self, changed: usize, order: Order<'_>) -> (Arc<[u8]>, Arc<[u8]>) {
        if let Some(ordinary) = self.without_slots() {
            return Leaf::new(&ordinary).split(changed, order);
        }
        let bytes = self.byte_range(0..self.len).len();
        let middle = (1..self.len).find(|index| self.end(*index) > bytes / 2);
        let middle = middle.unwrap_or(self.len - 1);
        let at = if order.is_queue() {
            middle.max(changed)
        } else {
            middle
        };
        // The first part keeps the base, so its elements are copied as they are.
        let mut builder = LeafBuilder {
            base: Some(self.base()),
            rows: (0..at)
                .map(|index| (self.key(index, order), self.end(index)))
                .collect(),
            elements: self.bytes[self.byte_range(0..at)].to_vec(),
        };
        let first = builder.finish(order.stores_keys());
        builder.extend(self, at..self.len, order);
        (first, builder.finish(order.stores_keys()))
    }
}

/// Allocates a leaf and lets `fill` write it.
fn allocate(size: usize, fill: impl FnOnce(&mut [u8])) -> Arc<[u8]> {
    let mut leaf: Arc<[u8]> = std::iter::repeat_n(0, size).collect();
    fill(Arc::make_mut(&mut leaf));
    leaf
}

/// Writes an end offset of two or four bytes.
#[inline]
fn set_end(to: &mut [u8], end: usize) {
    if to.len() == 2 {
        let end = u16::try_from(end).expect("a leaf beyond 64 KiB has wide offsets");
        to.copy_from_slice(&end.to_le_bytes());
    } else {
        let end = u32::try_from(end).expect("a large element is alone in its leaf");
        to.copy_from_slice(&end.to_le_bytes());
    }
}

/// Encodes the number of elements.
#[inline]
fn count_byte(count: usize) -> u8 {
    u8::try_from(count).expect("a leaf is split when it exceeds ROWS_MAX")
}

//! A leaf of [`Rows`](super::rows::Rows): elements in order, packed into one allocation of exactly their size.
//!
//! ```text
//! flags u8 | count u8 | base: dot, stamp | key u64 × count, if keyed | end u16 or u32 × count | element × count
//! element = form and length of the name u8 | [rest of that length] | length of the value
//!           | [dot and stamp, as differences from the base] | name | value | [cell]
//! ```
//! An element that was written by the same record as the base needs no dot. A leaf that is a whole collection has
//! no keys: they are computed when needed.

use super::cell::Cell;
use super::order::{Order, Target};
use super::written::{UNWRITTEN, WRITTEN_BYTES, Written, set_written, u32_at, u64_at, written_at};
use crate::codec::{put_varint, take_varint, unzigzag, zigzag};
use crate::origin::OriginIndex;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

/// Most elements of a leaf.
pub(crate) const ROWS_MAX: usize = 64;
/// Bytes from which on a leaf is full, unless it has a single element.
pub(crate) const BYTES_MAX: usize = 4096;

const HEAD: usize = 2 + WRITTEN_BYTES;
const KEYED: u8 = 1;
const WIDE: u8 = 2;

/// Written by the base's record.
const SAME: u8 = 0;
/// Written by the base's origin.
const NEAR: u8 = 1;
/// Written by another origin.
const FAR: u8 = 2;
/// An encoded cell follows the value.
const FULL: u8 = 3;
/// From this length on, the rest of a name's length follows as a number of its own.
const SHORT_NAME: usize = 63;

/// An element as it lies in a leaf.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Row<'a> {
    pub(crate) name: &'a [u8],
    /// The visible value, ignoring expiry.
    pub(crate) value: &'a [u8],
    pub(crate) content: Content<'a>,
}

/// Metadata of an element.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Content<'a> {
    /// The value is that of a single write.
    Plain(Written),
    /// An encoded [`Cell`] with concurrent writes or contributions.
    Full(&'a [u8]),
}

impl<'a> Row<'a> {
    /// All cells of the element.
    pub(crate) fn cell(&self) -> Cell<'a> {
        match self.content {
            Content::Plain((dot, stamp)) => Cell::plain(dot, stamp, self.value),
            Content::Full(bytes) => Cell::stored(bytes),
        }
    }

    fn write(&self, base: Written, out: &mut Vec<u8>) {
        let form = match self.content {
            Content::Plain(written) if written == base => SAME,
            Content::Plain((dot, _)) if dot.origin == base.0.origin => NEAR,
            Content::Plain(_) => FAR,
            Content::Full(_) => FULL,
        };
        let length = self.name.len().min(SHORT_NAME);
        out.push(form << 6 | length as u8);
        if length == SHORT_NAME {
            put_varint(out, (self.name.len() - SHORT_NAME) as u64);
        }
        put_varint(out, self.value.len() as u64);
        if let Content::Plain((dot, stamp)) = self.content
            && form != SAME
        {
            if form == FAR {
                put_varint(out, u64::from(dot.origin.0));
            }
            let later = |new: u64, old: u64| zigzag(new.wrapping_sub(old) as i64);
            put_varint(out, later(dot.sequence, base.0.sequence));
            put_varint(out, later(stamp >> 16, base.1 >> 16));
            put_varint(out, stamp & 0xffff);
        }
        out.extend_from_slice(self.name);
        out.extend_from_slice(self.value);
        if let Content::Full(cell) = self.content {
            out.extend_from_slice(cell);
        }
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

/// The elements of a leaf.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Leaf<'a> {
    bytes: &'a [u8],
    len: usize,
    /// Where the ends of the elements are listed, and how many bytes each takes.
    ends: usize,
    width: usize,
}

impl<'a> Leaf<'a> {
    /// Reads a leaf; one without bytes is empty.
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
            width: if flags & WIDE == 0 { 2 } else { 4 },
        }
    }

    /// Whether these bytes have the form of a leaf with elements. The elements themselves are not checked: the code
    /// that reads them from disk has verified their checksum.
    pub(crate) fn is_sound(bytes: &'a [u8]) -> bool {
        let leaf = Self::new(bytes);
        let first = leaf.ends + leaf.width * leaf.len;
        let is_known = bytes
            .first()
            .is_some_and(|flags| flags & !(KEYED | WIDE) == 0);
        is_known
            && leaf.len > 0
            && first <= bytes.len()
            && leaf.place(0..leaf.len).end == bytes.len()
    }

    #[inline]
    pub(crate) fn len(self) -> usize {
        self.len
    }

    pub(crate) fn is_full(self) -> bool {
        self.len >= ROWS_MAX || self.bytes.len() >= BYTES_MAX
    }

    #[inline]
    fn is_keyed(self) -> bool {
        self.ends != HEAD
    }

    /// Where an element ends, counted from the first one's start.
    #[inline]
    fn end(self, index: usize) -> usize {
        let at = self.ends + self.width * index;
        if self.width == 2 {
            usize::from(u16::from_le_bytes([self.bytes[at], self.bytes[at + 1]]))
        } else {
            u32_at(self.bytes, at) as usize
        }
    }

    /// The place of these elements in the bytes.
    #[inline]
    fn place(self, rows: Range<usize>) -> Range<usize> {
        let first = self.ends + self.width * self.len;
        let start = |index: usize| match index {
            0 => first,
            _ => first + self.end(index - 1),
        };
        start(rows.start)..start(rows.end)
    }

    #[inline]
    pub(crate) fn row(self, index: usize) -> Row<'a> {
        Row::read(
            &self.bytes[self.place(index..index + 1)],
            written_at(self.bytes, 2),
        )
    }

    #[inline]
    pub(crate) fn key(self, index: usize, order: Order<'_>) -> u64 {
        if self.is_keyed() {
            return u64_at(self.bytes, HEAD + 8 * index);
        }
        let row = self.row(index);
        order.key(row.name, row.value)
    }

    /// The index of the element at a position, or of the first one behind it.
    pub(crate) fn search(self, target: &Target<'_>) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.len);
        // Lists are mostly used at their ends.
        let mut ends = [self.len.wrapping_sub(1), 0].into_iter();
        let is_list = matches!(target.order, Order::Position(_));
        while low < high {
            let end = if is_list { ends.next() } else { None };
            let middle = end.unwrap_or(usize::midpoint(low, high));
            let key = self.key(middle, target.order);
            match target.compare(key, || self.row(middle).name) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// How many elements from the first one on satisfy what holds for none behind them.
    pub(crate) fn partition_point(self, before: &mut impl FnMut(Row<'_>) -> bool) -> usize {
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

    /// Returns an element as it lies in this leaf.
    pub(crate) fn encoded(self, row: &Row<'_>) -> Vec<u8> {
        let mut out = Vec::with_capacity(row.name.len() + row.value.len() + 24);
        row.write(written_at(self.bytes, 2), &mut out);
        out
    }

    /// Replaces an element in place if the new one has the same size and the leaf is not shared. Returns whether it
    /// did.
    pub(crate) fn overwrite(leaf: &mut Arc<[u8]>, index: usize, encoded: &[u8]) -> bool {
        let place = Leaf::new(leaf).place(index..index + 1);
        match Arc::get_mut(leaf) {
            Some(bytes) if place.len() == encoded.len() => {
                bytes[place].copy_from_slice(encoded);
                true
            }
            _ => false,
        }
    }

    /// Returns the leaf with another encoded element and its key, or none, in place of those of a range.
    pub(crate) fn spliced(self, range: Range<usize>, new: Option<(u64, &[u8])>) -> Arc<[u8]> {
        let added = new.map_or(&[][..], |(_, encoded)| encoded);
        let left = &self.bytes[self.place(0..range.start)];
        let removed = self.place(range.clone()).len();
        let right = &self.bytes[self.place(range.end..self.len)];
        let count = self.len - range.len() + usize::from(new.is_some());
        let mut out = Writer::new(
            self.is_keyed(),
            count,
            left.len() + added.len() + right.len(),
        );
        out.put(&self.bytes[2..HEAD]);
        if self.is_keyed() {
            let (keys, at) = (&self.bytes[HEAD..self.ends], 8 * range.start);
            out.put(&keys[..at]);
            if let Some((key, _)) = new {
                out.put(&key.to_le_bytes());
            }
            out.put(&keys[8 * range.end..]);
        }
        out.put_ends((0..range.start).map(|index| self.end(index)));
        out.put_ends(new.iter().map(|_| left.len() + added.len()));
        out.put_ends((range.end..self.len).map(|index| self.end(index) + added.len() - removed));
        out.put(left);
        out.put(added);
        out.put(right);
        out.bytes
    }

    /// Splits a leaf in two of about the same size.
    pub(crate) fn halves(self, order: Order<'_>) -> (Arc<[u8]>, Arc<[u8]>) {
        let bytes = self.place(0..self.len).len();
        let middle = (1..self.len).find(|index| self.end(*index) > bytes / 2);
        let middle = middle.unwrap_or(self.len - 1);
        let half = |range: Range<usize>| {
            let mut builder = Builder::default();
            for index in range {
                builder.push(self.key(index, order), &self.row(index));
            }
            builder.finish(true)
        };
        (half(0..middle), half(middle..self.len))
    }
}

/// Fills a new leaf from start to end.
struct Writer {
    bytes: Arc<[u8]>,
    at: usize,
    width: usize,
}

impl Writer {
    fn new(is_keyed: bool, count: usize, elements: usize) -> Self {
        let is_wide = elements > usize::from(u16::MAX);
        let width = if is_wide { 4 } else { 2 };
        let keys = if is_keyed { 8 } else { 0 };
        let size = HEAD + (keys + width) * count + elements;
        let mut out = Self {
            bytes: std::iter::repeat_n(0, size).collect(),
            at: 0,
            width,
        };
        let flags = if is_keyed { KEYED } else { 0 } | if is_wide { WIDE } else { 0 };
        out.put(&[flags, count as u8]);
        out
    }

    fn space(&mut self, length: usize) -> &mut [u8] {
        let at = self.at;
        self.at += length;
        let bytes =
            Arc::get_mut(&mut self.bytes).expect("a leaf that is being written is not shared");
        &mut bytes[at..at + length]
    }

    fn put(&mut self, part: &[u8]) {
        self.space(part.len()).copy_from_slice(part);
    }

    fn put_ends(&mut self, ends: impl ExactSizeIterator<Item = usize>) {
        let width = self.width;
        let space = self.space(width * ends.len());
        if width == 2 {
            for (to, end) in space.chunks_exact_mut(2).zip(ends) {
                to.copy_from_slice(&(end as u16).to_le_bytes());
            }
        } else {
            for (to, end) in space.chunks_exact_mut(4).zip(ends) {
                to.copy_from_slice(&(end as u32).to_le_bytes());
            }
        }
    }
}

/// Makes a leaf of elements that come in order.
#[derive(Debug, Default)]
pub(crate) struct Builder {
    base: Option<Written>,
    keys: Vec<u64>,
    ends: Vec<usize>,
    elements: Vec<u8>,
}

impl Builder {
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.keys.len() >= ROWS_MAX || self.elements.len() >= BYTES_MAX - 8 * ROWS_MAX
    }

    pub(crate) fn push(&mut self, key: u64, row: &Row<'_>) {
        if let Content::Plain(written) = row.content {
            self.base.get_or_insert(written);
        }
        row.write(self.base.unwrap_or(UNWRITTEN), &mut self.elements);
        self.keys.push(key);
        self.ends.push(self.elements.len());
    }

    /// Returns the leaf and begins another one.
    pub(crate) fn finish(&mut self, is_keyed: bool) -> Arc<[u8]> {
        let mut out = Writer::new(is_keyed, self.keys.len(), self.elements.len());
        set_written(
            out.space(WRITTEN_BYTES),
            0,
            self.base.take().unwrap_or(UNWRITTEN),
        );
        if is_keyed {
            for key in &self.keys {
                out.put(&key.to_le_bytes());
            }
        }
        out.put_ends(self.ends.iter().copied());
        out.put(&self.elements);
        self.keys.clear();
        self.ends.clear();
        self.elements.clear();
        out.bytes
    }
}

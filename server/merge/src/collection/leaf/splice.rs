//! Inserts, replaces or removes one element of a leaf in place.

use super::{
    BYTES_MAX, Encoded, HEAD, KEYED, Leaf, LeafBuilder, LeafRow, ROWS_MAX, SHARED_BYTES, allocate,
    count_byte, set_end,
};
use crate::cell::written::u32_at;
use crate::collection::order::{Order, Target};
use std::ops::Range;
use std::sync::Arc;

/// A change of one element, planned for one leaf.
pub(crate) struct Splice<'r> {
    /// Index of the replaced or removed element, or the empty range at which the new one is inserted.
    range: Range<usize>,
    new: Option<(u64, Encoded<'r>)>,
    /// Bytes of the new element.
    added: usize,
    /// Number of elements afterwards.
    pub(crate) len: usize,
    /// Bytes in use afterwards.
    pub(crate) size: usize,
}

impl<'r> Splice<'r> {
    /// Plans to replace at most one element by at most one other, given with its key. Returns `None` if the leaf has
    /// slots and the new element does not fit them.
    #[inline]
    pub(crate) fn new(
        leaf: Leaf<'_>,
        range: Range<usize>,
        new: Option<(u64, &LeafRow<'r>)>,
    ) -> Option<Self> {
        let new = match (new, leaf.slots()) {
            (Some((key, row)), Some(slots)) => Some((key, slots.encode(row)?)),
            (new, _) => new.map(|(key, row)| (key, row.encode(leaf.base()))),
        };
        let added = new.as_ref().map_or(0, |(_, row)| row.size());
        let len = leaf.len - range.len() + usize::from(new.is_some());
        let listed = key_width(leaf.bytes) + leaf.width;
        let kept = leaf.used().len() - listed * leaf.len - leaf.byte_range(range.clone()).len();
        let size = kept + listed * len + added;
        Some(Self {
            range,
            new,
            added,
            len,
            size,
        })
    }

    /// Returns the spare capacity in bytes for doubling the number of elements, within the limits of a leaf.
    fn room_ahead(&self) -> usize {
        let more = self.len.min(ROWS_MAX.saturating_sub(self.len));
        (more * (self.added + 2)).min(BYTES_MAX.saturating_sub(self.size))
    }

    /// Changes the leaf, which must have room for [`size`](Self::size) bytes.
    pub(crate) fn apply(&self, bytes: &mut [u8]) {
        let old = Leaf::new(bytes);
        let mut at = if old.slots().is_some() {
            let (removed, end) = (old.byte_range(self.range.clone()), old.used().len());
            bytes.copy_within(removed.end..end, removed.start + self.added);
            removed.start
        } else {
            self.make_room(bytes)
        };
        bytes[1] = count_byte(self.len);
        let Some((_, row)) = &self.new else { return };
        for part in row.parts() {
            if !part.is_empty() {
                bytes[at..at + part.len()].copy_from_slice(part);
                at += part.len();
            }
        }
    }

    /// Moves the elements of an ordinary leaf and updates its keys and ends. Returns the offset for the new element.
    #[inline]
    fn make_room(&self, bytes: &mut [u8]) -> usize {
        let (old, range, keys) = (Leaf::new(bytes), &self.range, key_width(bytes));
        let (width, removed) = (old.width, old.byte_range(range.clone()));
        let left = old.byte_range(0..range.start).len();
        let after = range.start + usize::from(self.new.is_some());
        let ends = HEAD + keys * self.len;
        let first = ends + width * self.len;
        // Three regions move: from the element's key to its end offset, from there to the element, and the rest.
        let mut moves = [
            (
                HEAD + keys * range.end..old.ends + width * range.start,
                HEAD + keys * after,
            ),
            (
                old.ends + width * range.end..removed.start,
                ends + width * after,
            ),
            (removed.end..old.used().len(), first + left + self.added),
        ];
        if range.is_empty() {
            moves.swap(0, 2);
        }
        for (from, to) in moves {
            if from.start != to && !from.is_empty() {
                bytes.copy_within(from, to);
            }
        }
        let growth = self.added.wrapping_sub(removed.len());
        let later_ends = &mut bytes[ends + width * after..first];
        if width == 2 {
            for end in later_ends.as_chunks_mut().0 {
                *end = u16::from_le_bytes(*end)
                    .wrapping_add(growth as u16)
                    .to_le_bytes();
            }
        } else {
            for end in later_ends.chunks_exact_mut(width) {
                set_end(end, (u32_at(end, 0) as usize).wrapping_add(growth));
            }
        }
        if let Some((key, _)) = &self.new {
            if keys > 0 {
                bytes[HEAD + keys * range.start..][..8].copy_from_slice(&key.to_le_bytes());
            }
            set_end(
                &mut bytes[ends + width * range.start..][..width],
                left + self.added,
            );
        }
        first + left
    }
}

fn key_width(bytes: &[u8]) -> usize {
    if bytes[0] & KEYED == 0 { 0 } else { 8 }
}

/// Rounds a size up as the allocator does anyway: to one of four steps per power of two.
fn capacity(size: usize) -> usize {
    if size > 2 * BYTES_MAX {
        return size;
    }
    let whole = size + SHARED_BYTES;
    whole.next_multiple_of(whole.next_power_of_two() / 8) - SHARED_BYTES
}

impl Leaf<'_> {
    /// Replaces at most one element by at most one other, copying the leaf if it is shared. Returns the new size in
    /// bytes.
    pub(crate) fn splice(
        leaf: &mut Arc<[u8]>,
        range: Range<usize>,
        target: &Target<'_>,
        new: Option<&LeafRow<'_>>,
    ) -> usize {
        let old = Leaf::new(leaf);
        let Some(splice) = Splice::new(old, range.clone(), new.map(|row| (target.key, row))) else {
            *leaf = old.without_slots().expect("only slots reject an element");
            return Self::splice(leaf, range, target, new);
        };
        if let Some(row) = new
            && old.width == 2
            && splice.size > usize::from(u16::MAX)
        {
            // The end offsets no longer fit into two bytes.
            let mut builder = LeafBuilder::default();
            builder.extend(old, 0..range.start, target.order);
            builder.push(target.key, row);
            builder.extend(old, range.end..old.len, target.order);
            *leaf = builder.finish(old.is_keyed());
            return leaf.len();
        }
        // A list grows at its ends until the leaf is full, so a push reserves spare capacity.
        let is_list = matches!(target.order, Order::Position(_));
        let is_push = is_list && range.is_empty() && (range.start == 0 || range.start == old.len);
        match Arc::get_mut(leaf) {
            Some(bytes) if bytes.len() >= splice.size => splice.apply(bytes),
            _ => {
                let used = Leaf::new(leaf).used();
                let ahead = if is_push { splice.room_ahead() } else { 0 };
                let size = splice.size.max(used.len()) + ahead;
                *leaf = allocate(capacity(size), |bytes| {
                    bytes[..used.len()].copy_from_slice(used);
                    splice.apply(bytes);
                });
            }
        }
        // A pop after a push must not release that spare capacity.
        let unused_max = splice.size / 2 + if is_list { splice.size } else { 0 };
        if !is_push && leaf.len() > splice.size + unused_max + 64 {
            *leaf = leaf[..capacity(splice.size)].into();
        }
        splice.size
    }
}

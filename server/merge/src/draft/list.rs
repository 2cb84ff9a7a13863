//! List commands of a draft: inserting between two elements, and removing a range.

use super::Draft;
use crate::effect::Kind;
use crate::position::{Inserter, Side, TooDeep};
use std::ops::Range;

impl Draft<'_> {
    /// `LPUSH`, `RPUSH` of one value. Returns false, and changes nothing, if the key has another type.
    pub fn push(&mut self, key: &[u8], side: Side, value: &[u8]) -> bool {
        let index = match side {
            Side::Left => 0,
            Side::Right => self.element_count(key, Kind::List),
        };
        // A position at an end has a single step, so it is never too deep.
        self.insert_beside(key, index, side, value).unwrap_or(false)
    }

    /// `LINSERT`: inserts a value before the element at `index`. Returns false if the key has another type.
    pub fn insert(&mut self, key: &[u8], index: usize, value: &[u8]) -> Result<bool, TooDeep> {
        self.insert_beside(key, index, Side::Right, value)
    }

    fn insert_beside(
        &mut self,
        key: &[u8],
        index: usize,
        side: Side,
        value: &[u8],
    ) -> Result<bool, TooDeep> {
        // Expanding a reference inserts elements, so it must happen before `inserted` is read.
        self.expand_reference(key);
        let origins = self.origins;
        let inserter = Inserter {
            // An origin that writes is always in the table of origins.
            own: self.own.unwrap_or(crate::OriginIndex(u32::MAX)),
            index: self.inserted,
            origins,
        };
        let mut pending = self.pending(key);
        if !pending.prepare_write(Kind::List, origins) {
            return Ok(false);
        }
        let list = pending.view(Kind::List, origins).shown();
        let left = index.checked_sub(1).and_then(|index| list.at(index));
        let (left, right) = (
            left.map(|(name, _)| name),
            list.at(index).map(|(name, _)| name),
        );
        let position = inserter.between(left, right, side)?;
        pending.put(Kind::List, &position, value, origins);
        drop(pending);
        self.inserted += 1;
        Ok(true)
    }

    /// `LSET`. Returns false if the index is out of range or the key has another type.
    pub fn set_at(&mut self, key: &[u8], index: usize, value: &[u8]) -> bool {
        self.expand_reference(key);
        let position = self
            .by_position(key)
            .at(index)
            .map(|(name, _)| name.to_vec());
        position.is_some_and(|position| self.put(key, Kind::List, &position, value))
    }

    /// `LPOP`, `RPOP`, `LTRIM`, `LREM`: removes a range of indexes. Removing the last element also removes type and
    /// TTL. Returns false if the range has no elements.
    pub fn cut(&mut self, key: &[u8], range: Range<usize>) -> bool {
        let length = self.element_count(key, Kind::List);
        let range = range.start..range.end.min(length);
        if range.is_empty() {
            return false;
        }
        let origins = self.origins;
        let mut pending = self.pending(key);
        pending.prepare_write(Kind::List, origins);
        if range.len() == length {
            pending.clear();
        } else {
            pending.cut(range, origins);
        }
        true
    }
}

//! List commands of a draft: inserting at an end or between two elements.

use super::Draft;
use crate::effect::Kind;
use crate::position::{Inserter, Side, TooDeep};

impl Draft<'_> {
    /// `LPUSH`, `RPUSH` of one value. Returns false, and changes nothing, if the key has another type.
    pub fn push(&mut self, key: &[u8], side: Side, value: &[u8]) -> bool {
        // A position at an end has a single step, so it is never too deep.
        self.insert_beside(key, None, side, value).unwrap_or(false)
    }

    /// `LINSERT`: inserts a value before the element at `index`. Returns false if the key has another type.
    pub fn insert(&mut self, key: &[u8], index: usize, value: &[u8]) -> Result<bool, TooDeep> {
        self.insert_beside(key, Some(index), Side::Right, value)
    }

    /// Inserts a value before the element at `index`, or else at the end `side`.
    fn insert_beside(
        &mut self,
        key: &[u8],
        index: Option<usize>,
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
        let position = if index.is_none() && pending.view.get().is_none() {
            // Earlier pushes of the transaction have started from the same end, and this one sorts beyond them.
            let end = pending
                .base_of(Kind::List)
                .and_then(|base| base.list_end(side));
            inserter.at_end(end.map(|(name, _)| name), side)
        } else {
            let list = pending.view(Kind::List, origins).shown();
            let index = index.unwrap_or(if side == Side::Left { 0 } else { list.len() });
            let name = |index| list.at(index).map(|(name, _)| name);
            inserter.between(index.checked_sub(1).and_then(name), name(index), side)?
        };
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
}

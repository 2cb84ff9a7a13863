//! Stores large objects, which arrive in parts after all others, so that no whole object has to fit in memory.
//!
//! Nothing is written while the parts match the collection that the new tree began with. If all of them do, it keeps
//! its pages.

use super::old_collection::OldCollection;
use super::part::{PART_BYTES, PartRange};
use super::room;
use super::scanned::ScannedParts;
use super::side::Side;
use crate::database::{Database, OriginMap};
use crate::error::StoreError;
use crate::hash::hash_key;
use crate::tree::OldRoots;
use tandem_merge::{Object, Origins, PartEnd};

/// The large objects of a full resync.
pub(super) struct LargeObjects<'d> {
    database: &'d Database,
    side: Side,
    parts: ScannedParts,
    roots: OldRoots,
    /// The old collection of the current key, while all parts have matched it.
    matching: Option<OldCollection>,
}

impl<'d> LargeObjects<'d> {
    /// Continues with `side`, which has all small objects.
    pub(super) fn new(database: &'d Database, side: Side, roots: OldRoots) -> Self {
        Self {
            database,
            side,
            parts: ScannedParts::default(),
            roots,
            matching: None,
        }
    }

    /// Returns the new state. Fails if an object is incomplete.
    pub(super) fn end(mut self) -> Result<Side, StoreError> {
        self.parts.check_complete()?;
        let tree = self.side.cells.tree();
        while !self.roots.is_empty() {
            self.roots.settle_step(&tree)?;
            room::compact(self.database, &tree)?;
        }
        Ok(self.side)
    }

    /// Writes the parts so far, for the next attempt.
    pub(super) fn save(mut self) -> Result<(), StoreError> {
        self.side.write_dirty(self.database)
    }

    /// Stores the source's next part.
    pub(super) fn chunk(&mut self, packed: &[u8], map: &OriginMap) -> Result<(), StoreError> {
        let part = self.parts.next_part(packed, map)?;
        let origins = self.database.commit().history.origins.clone();
        self.side.learn(&origins);
        let range = (part.from.as_ref(), part.to.as_ref());
        self.add(part.key, range, part.decode(map)?, &origins)
    }

    /// Takes the new contents of the next range of an object.
    fn add(
        &mut self,
        key: &[u8],
        range: PartRange<'_>,
        part: Option<Object>,
        origins: &Origins,
    ) -> Result<(), StoreError> {
        let (from, to) = range;
        let tree = self.side.cells.tree();
        if from.is_none() {
            let root = self.roots.get(&tree, hash_key(key), key)?;
            self.matching = root.map(|root| OldCollection::new(&tree, key, root));
        }
        if let Some(old) = self.matching.take() {
            if old.matches(range, part.as_ref(), origins)? {
                if to.is_none() {
                    return self.write(old.whole(&tree)?);
                }
                self.matching = Some(old);
                return Ok(());
            }
            if let Some(last) = from {
                self.write_beginning(&old, last, origins)?;
            }
        }
        part.map_or(Ok(()), |part| self.write(part))
    }

    /// Writes the elements of an old collection up to `last`, inclusive.
    fn write_beginning(
        &mut self,
        old: &OldCollection,
        last: &PartEnd,
        origins: &Origins,
    ) -> Result<(), StoreError> {
        // An interrupted attempt leaves a collection that ends here.
        if old.matches((Some(last), None), None, origins)? {
            let whole = old.whole(&self.side.cells.tree())?;
            return self.write(whole);
        }
        let mut from: Option<PartEnd> = None;
        while from.as_ref() != Some(last) {
            let (part, end) = old.part((from.as_ref(), Some(last)), PART_BYTES, origins)?;
            self.write(part)?;
            from = end;
        }
        Ok(())
    }

    /// Adds elements to the new state. The first ones of a key replace its old root.
    fn write(&mut self, part: Object) -> Result<(), StoreError> {
        if part.is_void() {
            return Ok(());
        }
        let hash = hash_key(part.key());
        let bytes = part.heap_bytes();
        if self.roots.take(hash, part.key()) {
            self.side.cells.replace_root(hash, part)?;
        } else {
            self.side.cells.absorb(hash, part)?;
        }
        self.side.bound_memory(self.database, bytes)
    }
}

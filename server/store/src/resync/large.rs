//! Merges large objects, which arrive in parts after all others. Each part is merged with the local elements of the
//! same range, so that no whole object has to fit in memory.
//!
//! Nothing is written while the merged parts match the collection that the new tree began with. If all of them do, it
//! keeps its pages.

use super::old_collection::OldCollection;
use super::packed::{PackedObjects, part_of};
use super::part::{Part, PartRange, copy_part};
use super::side::Side;
use super::source::Chunk;
use super::{Mode, room};
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::hash::hash_key;
use crate::scan_step::ScanStep;
use crate::tree::OldRoots;
use tandem_merge::overruled::{Comparison, Found};
use tandem_merge::{Object, Origins, PartEnd, VersionVector, merge_objects};

/// Bytes of local elements that are merged at a time.
const OWN_BYTES: usize = if cfg!(test) { 300 } else { 256 << 10 };

/// The large objects of a full resync.
pub(super) struct LargeObjects<'d> {
    database: &'d Database,
    mode: Mode,
    side: Side,
    /// The key of the incomplete object, and the end of its last part.
    open: Option<(Vec<u8>, PartEnd)>,
    roots: OldRoots,
    /// The old collection of the current key, while all parts have matched it.
    matching: Option<OldCollection>,
    /// The search for the conflicts of the current key.
    comparison: Comparison,
}

impl<'d> LargeObjects<'d> {
    /// Continues with `side`, which has all small objects.
    pub(super) fn new(database: &'d Database, mode: Mode, side: Side, roots: OldRoots) -> Self {
        Self {
            database,
            mode,
            side,
            open: None,
            roots,
            matching: None,
            comparison: Comparison::default(),
        }
    }

    /// Returns the new state. Fails if an object is incomplete.
    pub(super) fn end(mut self) -> Result<Side, StoreError> {
        if self.open.is_some() {
            return Err(ResyncError::Protocol("the scan ended within an object").into());
        }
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

    /// Merges the source's next part.
    pub(super) fn chunk(
        &mut self,
        chunk: &Chunk,
        packed: &[u8],
        map: &OriginMap,
    ) -> Result<(), StoreError> {
        let Some((key, state)) = PackedObjects::new(packed).next_object()? else {
            return Err(ResyncError::Protocol("a part without an object").into());
        };
        let from = match self.open.take() {
            Some((open, from)) if open == key => Some(from),
            Some(_) => return Err(ResyncError::Protocol("parts out of order").into()),
            None => None,
        };
        let map_one = |index| map.get(index);
        let mut reader = part_of(state)?;
        let end = PartEnd::decode(&mut reader, &map_one)?;
        let theirs = match reader.rest() {
            [] => None,
            state => Some(Object::decode(key, state, &map_one)?),
        };
        let vv = map.vector(chunk.vv.rows())?;
        self.merge(key, from, end.as_ref(), theirs.as_ref(), &vv)?;
        self.open = end.map(|end| (key.to_vec(), end));
        Ok(())
    }

    /// Copies the first local elements in a range of an object.
    fn own_part(
        &self,
        key: &[u8],
        from: Option<&PartEnd>,
        to: Option<&PartEnd>,
    ) -> Result<Part, StoreError> {
        copy_part(self.database, key, (from, to), OWN_BYTES).inspect_err(|error| {
            let step = ScanStep::part(key, from, OWN_BYTES);
            self.database.note_failed_scan(step, error);
        })
    }

    /// Merges the source's elements in a range of an object with the local ones.
    pub(super) fn merge(
        &mut self,
        key: &[u8],
        mut from: Option<PartEnd>,
        to: Option<&PartEnd>,
        theirs: Option<&Object>,
        their_vv: &VersionVector,
    ) -> Result<(), StoreError> {
        let origins = self.database.commit().history.origins.clone();
        self.side.learn(&origins);
        if from.is_none() {
            self.comparison = Comparison::default();
        }
        loop {
            let own = match self.mode {
                Mode::Merge => self.own_part(key, from.as_ref(), to)?,
                Mode::Refill | Mode::Replace => Part {
                    object: None,
                    vv: VersionVector::new(),
                    end: to.cloned(),
                },
            };
            let range = (from.as_ref(), own.end.as_ref());
            let theirs = theirs.map(|theirs| theirs.part(range, usize::MAX, &origins).0);
            let mut found = Found::new(self.database.number);
            self.comparison.next_part(
                own.object.as_ref(),
                &own.vv,
                theirs.as_ref(),
                their_vv,
                &origins,
                &mut found,
            );
            self.database.note_found(found);
            let merged = merge_objects(own.object, &own.vv, theirs, their_vv, &origins);
            self.add(key, range, merged, &origins)?;
            if own.end.as_ref() == to {
                return Ok(());
            }
            from = own.end;
        }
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
            let (part, end) = old.part((from.as_ref(), Some(last)), OWN_BYTES, origins)?;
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

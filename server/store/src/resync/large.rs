//! Merges large objects, which arrive in parts after all others. Each part is merged with the local elements of the
//! same range, so that no whole object has to fit in memory.

use super::Mode;
use super::packed::{PackedObjects, part_of};
use super::part::{Part, copy_part};
use super::side::Side;
use super::source::Chunk;
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::hash::hash_key;
use crate::scan_step::ScanStep;
use tandem_merge::{Object, PartEnd, VersionVector, merge_objects};

/// Bytes of local elements that are merged at a time.
const OWN_BYTES: usize = if cfg!(test) { 300 } else { 256 << 10 };

/// The large objects of a full resync.
pub(super) struct LargeObjects<'d> {
    database: &'d Database,
    mode: Mode,
    side: Side,
    /// The key of the incomplete object, and the end of its last part.
    open: Option<(Vec<u8>, PartEnd)>,
}

impl<'d> LargeObjects<'d> {
    /// Continues with `side`, which has all small objects.
    pub(super) fn new(database: &'d Database, mode: Mode, side: Side) -> Self {
        Self {
            database,
            mode,
            side,
            open: None,
        }
    }

    /// Returns the new state. Fails if an object is incomplete.
    pub(super) fn end(self) -> Result<Side, StoreError> {
        match self.open {
            None => Ok(self.side),
            Some(_) => Err(ResyncError::Protocol("the scan ended within an object").into()),
        }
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
            let merged = merge_objects(own.object, &own.vv, theirs, their_vv, &origins);
            if let Some(merged) = merged {
                let bytes = merged.heap_bytes();
                self.side.cells.absorb(hash_key(key), merged)?;
                self.side.bound_memory(self.database, bytes)?;
            }
            if own.end.as_ref() == to {
                return Ok(());
            }
            from = own.end;
        }
    }
}

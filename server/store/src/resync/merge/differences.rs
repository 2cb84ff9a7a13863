//! Finds the objects of a chunk whose merge would change the local ones.
//!
//! All others can be left out, however much is written here before the switch: a later local state includes the one
//! that was compared, and so it includes the source's object. `fork.rs` checks the one exception.

use std::cmp::Ordering;

use tandem_merge::overruled::{Comparison, Found, compare_states};
use tandem_merge::{Kind, Object, Origins, PartEnd, VersionVector, merge_objects};

use super::entry::{Difference, DifferencesWriter};
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::resync::compare::Completed;
use crate::resync::local_range::{LocalObject, LocalRange};
use crate::resync::packed::is_later;
use crate::resync::part::{PART_BYTES, copy_part};
use crate::resync::scanned::{Scanned, ScannedObjects, ScannedParts, check_order};
use crate::resync::source::Chunk;
use crate::scan_step::ScanStep;

/// Takes each entry that is found.
pub(super) type Sink<'a> = &'a mut dyn FnMut(Vec<u8>) -> Result<(), StoreError>;

/// The position in the source's scan.
pub(super) struct Finder {
    /// First hash of the next chunk; `None` when only large objects remain.
    next: Option<u64>,
    parts: ScannedParts,
    /// The search for the conflicts of the current large object.
    conflicts: Comparison,
}

impl Finder {
    pub(super) fn new() -> Self {
        Self {
            next: Some(0),
            parts: ScannedParts::default(),
            conflicts: Comparison::default(),
        }
    }

    /// Fails unless the scan has covered all objects.
    pub(super) fn check_complete(&self) -> Result<(), ResyncError> {
        match self.next {
            Some(_) => Err(ResyncError::EndedEarly),
            None => self.parts.check_complete(),
        }
    }

    pub(super) fn chunk(
        &mut self,
        database: &Database,
        (chunk, completed): (&Chunk, &Completed),
        map: &OriginMap,
        sink: Sink<'_>,
    ) -> Result<(), StoreError> {
        let vv = map.vector(chunk.vv.rows())?;
        let mut search = Search {
            database,
            map,
            // The map was built with this table, so it has the origins of both sides.
            origins: database.commit().history.origins.clone(),
            writer: DifferencesWriter::new(&vv),
            vv,
            sink,
        };
        if self.next.is_none() {
            return self.part(completed, &mut search);
        }
        check_order(&mut self.next, chunk)?;
        let unequal = completed.unequal.as_ref();
        let packed = unequal.map_or(&completed.packed, |it| &it.theirs);
        let mut objects = ScannedObjects::new(chunk, packed);
        let mut theirs = (objects.next_object()?, objects);
        if let Some(unequal) = unequal {
            return (unequal.ours.iter()).try_for_each(|ours| search.range(ours, &mut theirs));
        }
        let mut unread = Some(chunk.first);
        while let Some(first) = unread {
            let ours = LocalRange::read(database, first, chunk.last)?;
            search.range(&ours, &mut theirs)?;
            unread = (ours.last < chunk.last).then(|| ours.last + 1);
        }
        Ok(())
    }

    fn part(&mut self, completed: &Completed, search: &mut Search<'_>) -> Result<(), StoreError> {
        let part = self.parts.next_part(&completed.packed, search.map)?;
        if part.from.is_none() {
            self.conflicts = Comparison::default();
        }
        // The conflicts in a document depend on its earlier parts.
        let is_document = |end: &PartEnd| end.kind() == Kind::Json;
        if completed.unequal.is_some() && !part.from.iter().chain(&part.to).any(is_document) {
            return Ok(());
        }
        let difference = Difference {
            key: part.key,
            theirs: part.decode(search.map)?,
            from: part.from,
            to: part.to,
        };
        search.keep_renewed(&difference)?;
        search.in_parts(&difference, &mut self.conflicts)?;
        search.flush()
    }
}

/// The comparison of one chunk.
struct Search<'a> {
    database: &'a Database,
    map: &'a OriginMap,
    origins: Origins,
    /// The version vector of the chunk.
    vv: VersionVector,
    writer: DifferencesWriter,
    sink: Sink<'a>,
}

impl Search<'_> {
    fn flush(&mut self) -> Result<(), StoreError> {
        self.writer.take().map_or(Ok(()), &mut *self.sink)
    }

    fn keep_renewed(&self, difference: &Difference<'_>) -> Result<(), StoreError> {
        let theirs = difference.theirs.as_ref();
        theirs.map_or(Ok(()), |it| {
            self.database.keep_renewed_from_state(it, &self.vv)
        })
    }

    /// Compares local objects with those of the source up to the same hash. `theirs` has the next one, and the rest.
    fn range<'c>(
        &mut self,
        ours: &LocalRange,
        (next, theirs): &mut (Option<Scanned<'c>>, ScannedObjects<'c>),
    ) -> Result<(), StoreError> {
        // Local objects may be newer than the table.
        self.origins = self.database.commit().history.origins.clone();
        let mut objects = ours.objects().peekable();
        loop {
            let scanned = next.filter(|it| it.hash <= ours.last);
            let order = match (objects.peek(), scanned) {
                (None, None) => return self.flush(),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(local), Some(scanned)) => {
                    (local.hash, local.key).cmp(&(scanned.hash, scanned.key))
                }
            };
            let local = objects.next_if(|_| order.is_le());
            let scanned = scanned.filter(|_| order.is_ge());
            if scanned.is_some() {
                *next = theirs.next_object()?;
            }
            self.object(local, &ours.vv, scanned)?;
        }
    }

    /// Compares the two states of one key.
    fn object(
        &mut self,
        local: Option<LocalObject<'_>>,
        local_vv: &VersionVector,
        scanned: Option<Scanned<'_>>,
    ) -> Result<(), StoreError> {
        // The parts of a large object follow later.
        if scanned.is_some_and(|it| is_later(it.state)) {
            return Ok(());
        }
        let key = local.map(|it| it.key).or(scanned.map(|it| it.key));
        let key = key.expect("one side has the key");
        let theirs = scanned.map(|it| it.decode(self.map, &self.origins));
        let difference = Difference {
            key,
            from: None,
            to: None,
            theirs: theirs.transpose()?,
        };
        if local.is_some() {
            self.keep_renewed(&difference)?;
        }
        let mine = match local.map(|it| it.state) {
            None => None,
            Some(Some(state)) => Some(Object::decode(key, state, &Some)?),
            Some(None) => return self.in_parts(&difference, &mut Comparison::default()),
        };
        let (mine, theirs) = (mine.as_ref(), difference.theirs.as_ref());
        if self.would_change(mine, local_vv, theirs) {
            // The fork finds the conflicts, including those of later writes.
            self.writer.push(&difference);
            return Ok(());
        }
        let mut found = Found::new(self.database.number);
        compare_states(mine, local_vv, theirs, &self.vv, &self.origins, &mut found);
        self.database.note_found(found);
        Ok(())
    }

    /// Compares a range of elements, of which there may be any number here.
    fn in_parts(
        &mut self,
        difference: &Difference<'_>,
        conflicts: &mut Comparison,
    ) -> Result<(), StoreError> {
        let (database, key) = (self.database, difference.key);
        let mut from = difference.from.clone();
        let mut is_changed = false;
        loop {
            let range = (from.as_ref(), difference.to.as_ref());
            let ours = copy_part(database, key, range, PART_BYTES).inspect_err(|error| {
                database.note_failed_scan(ScanStep::part(key, range.0, PART_BYTES), error);
            })?;
            self.origins = database.commit().history.origins.clone();
            let range = (from.as_ref(), ours.end.as_ref());
            let theirs = difference.theirs.as_ref();
            let theirs = theirs.map(|it| it.part(range, usize::MAX, &self.origins).0);
            let (mine, theirs) = (ours.object.as_ref(), theirs.as_ref());
            let mut found = Found::new(database.number);
            conflicts.next_part(mine, &ours.vv, theirs, &self.vv, &self.origins, &mut found);
            database.note_found(found);
            is_changed = is_changed || self.would_change(mine, &ours.vv, theirs);
            if ours.end == difference.to {
                break;
            }
            from = ours.end;
        }
        if is_changed {
            self.writer.push(difference);
        }
        Ok(())
    }

    fn would_change(
        &self,
        mine: Option<&Object>,
        vv: &VersionVector,
        theirs: Option<&Object>,
    ) -> bool {
        // A key that only the source has is nearly always new, and the fork decides again.
        if mine.is_none() {
            return theirs.is_some();
        }
        let merged = merge_objects(mine.cloned(), vv, theirs.cloned(), &self.vv, &self.origins);
        state_of(merged.as_ref()) != state_of(mine)
    }
}

/// Returns the encoded state, which is empty for a void object.
fn state_of(object: Option<&Object>) -> Vec<u8> {
    let mut state = Vec::new();
    if let Some(object) = object.filter(|it| !it.is_void()) {
        object.encode(&mut state);
    }
    state
}

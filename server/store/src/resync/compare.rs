//! Searches the receiver's data, and the remnant of an earlier attempt, for the buckets of an outline.
//!
//! Objects are packed as the source would pack them. Whatever cannot be read or translated matches no digest, and so is
//! fetched from the source.

use std::collections::{BTreeMap, VecDeque};

use tandem_merge::{Object, OriginIndex, PartEnd};

use super::image::{visit_range, whole};
use super::outline::{Found, Outline};
use super::packed::{PackedObjects, pack_later, pack_object, part_of};
use super::part::{PartRange, copy_part};
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::hash::hash_key;
use crate::tree::{ReadScope, Tree};

/// Largest number of outlines whose chunks have not arrived.
pub const OUTLINES_MAX: usize = 64;
/// The search for a chunk reads this many times its size, within the bounds below, however much the range holds here.
const READ_FACTOR: u64 = 4;
const READ_BYTES_MIN: u64 = 1 << 20;
const READ_BYTES_MAX: u64 = 32 << 20;

/// The receiver's state between outlines and their chunks, which arrive in the same order.
#[derive(Default)]
pub(super) struct Comparison {
    awaited: VecDeque<Found>,
    /// The end of the last part, unless it was the last one of its object.
    part_end: Option<PartEnd>,
}

/// A part of a large object that an outline describes.
struct WantedPart<'a> {
    key: &'a [u8],
    /// The beginning of its packed state.
    head: &'a [u8],
    from: Option<PartEnd>,
    to: Option<PartEnd>,
}

impl WantedPart<'_> {
    fn range(&self) -> PartRange<'_> {
        (self.from.as_ref(), self.to.as_ref())
    }
}

impl Comparison {
    /// Continues within a large object, after this element.
    pub(super) fn after(part_end: Option<PartEnd>) -> Self {
        let awaited = VecDeque::new();
        Self { awaited, part_end }
    }

    /// Returns the request for the buckets that are missing here.
    pub(super) fn compare(
        &mut self,
        database: &Database,
        map: &OriginMap,
        outline: &[u8],
    ) -> Result<Vec<u8>, StoreError> {
        if self.awaited.len() >= OUTLINES_MAX {
            return Err(ResyncError::Protocol("too many outlines").into());
        }
        let outline = Outline::decode(outline)?;
        let part = self.next_part(&outline, map)?;
        let mut found = Found::nothing(&outline);
        if let Some(remnant) = database.remnant() {
            let mut packer = Packer::new(map, &outline);
            drop(match &part {
                Some(part) => packer.read_part_of_remnant(database, &remnant, part),
                None => packer.read_range_of_remnant(&remnant, &outline),
            });
            found.add(&outline, &packer.packed);
        }
        if !found.is_complete() {
            let mut packer = Packer::new(map, &outline);
            drop(match &part {
                Some(part) => packer.read_part(database, part),
                None => packer.read_range(database, &outline),
            });
            found.add(&outline, &packer.packed);
        }
        let request = found.request();
        self.awaited.push_back(found);
        Ok(request)
    }

    fn next_part<'a>(
        &mut self,
        outline: &Outline<'a>,
        map: &OriginMap,
    ) -> Result<Option<WantedPart<'a>>, StoreError> {
        let Some((key, head)) = PackedObjects::new(outline.head).next_object()? else {
            return Ok(None);
        };
        if hash_key(key) != outline.first {
            return Err(ResyncError::Protocol("a part outside its range").into());
        }
        let to = PartEnd::decode(&mut part_of(head)?, &|index| map.get(index))?;
        let from = std::mem::replace(&mut self.part_end, to.clone());
        Ok(Some(WantedPart {
            key,
            head,
            from,
            to,
        }))
    }

    /// Returns the objects of the next chunk. A source that sends no outlines sends them as they are.
    pub(super) fn complete(&mut self, received: Vec<u8>) -> Result<Vec<u8>, StoreError> {
        match self.awaited.pop_front() {
            Some(found) => Ok(found.complete(received)?),
            None => Ok(received),
        }
    }
}

/// Packs local objects with the origin indexes of the source.
struct Packer {
    /// The source's index for each local one. `None` if they are the same.
    indexes: Option<BTreeMap<OriginIndex, OriginIndex>>,
    bytes_left: usize,
    packed: Vec<u8>,
}

impl Packer {
    fn new(map: &OriginMap, outline: &Outline<'_>) -> Self {
        let bytes = outline.bytes.saturating_mul(READ_FACTOR);
        Self {
            indexes: (!map.is_identity()).then(|| map.inverse()),
            bytes_left: bytes.clamp(READ_BYTES_MIN, READ_BYTES_MAX) as usize,
            packed: Vec::new(),
        }
    }

    /// Appends a state to `out`. Returns `None` if it refers to an origin that the source does not know.
    fn translate(&self, key: &[u8], state: &[u8], mut out: Vec<u8>) -> Option<Vec<u8>> {
        match &self.indexes {
            None => out.extend_from_slice(state),
            Some(indexes) => {
                let object = Object::decode(key, state, &|index| indexes.get(&index).copied());
                object.ok()?.encode(&mut out);
            }
        }
        Some(out)
    }

    /// Adds an object, which is large if it has no state. Returns whether more may be read.
    fn add(&mut self, key: &[u8], state: Option<&[u8]>) -> bool {
        match state {
            None => pack_later(&mut self.packed, key),
            Some(state) => {
                if let Some(state) = self.translate(key, state, Vec::new()) {
                    pack_object(&mut self.packed, key, &state);
                }
            }
        }
        let bytes = key.len() + state.map_or(0, <[u8]>::len);
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.bytes_left > 0
    }

    fn add_part(&mut self, part: &WantedPart<'_>, elements: &Object) {
        let mut state = Vec::new();
        elements.encode(&mut state);
        if let Some(state) = self.translate(part.key, &state, part.head.to_vec()) {
            pack_object(&mut self.packed, part.key, &state);
        }
    }

    fn read_range(&mut self, database: &Database, outline: &Outline<'_>) -> Result<(), StoreError> {
        visit_range(database, outline.first, outline.last, |key, state| {
            self.add(key, state)
        })
    }

    fn read_range_of_remnant(
        &mut self,
        remnant: &Tree,
        outline: &Outline<'_>,
    ) -> Result<(), StoreError> {
        for row in remnant.scan(outline.first, outline.last) {
            let row = row?;
            if !self.add(row.key(), whole(&row)) {
                break;
            }
        }
        Ok(())
    }

    fn read_part(&mut self, database: &Database, part: &WantedPart<'_>) -> Result<(), StoreError> {
        let copy = copy_part(database, part.key, part.range(), self.bytes_left)?;
        if let Some(elements) = copy.object {
            self.add_part(part, &elements);
        }
        Ok(())
    }

    fn read_part_of_remnant(
        &mut self,
        database: &Database,
        remnant: &Tree,
        part: &WantedPart<'_>,
    ) -> Result<(), StoreError> {
        if !remnant.has_pages() {
            // Its revision may be unfinished, and the shared rows then refer to the pages of another tree.
            return Ok(());
        }
        let Some(state) = remnant.get(hash_key(part.key), part.key)? else {
            return Ok(());
        };
        let origins = database.commit().history.origins.clone();
        let elements = ReadScope::try_run(|scope| {
            let object = remnant.load(scope, part.key, &state)?;
            Ok::<_, StoreError>(object.part(part.range(), self.bytes_left, &origins).0)
        })?;
        self.add_part(part, &elements);
        Ok(())
    }
}

//! Searches the receiver's data, and the remnant of an earlier attempt, for the buckets of an outline.
//!
//! Objects are packed as the source would pack them. Whatever cannot be read or translated matches no digest, and so is
//! fetched from the source.
//!
//! A merge skips the buckets that are equal. It keeps the local objects of the others, so that it reads them only once.

use std::collections::VecDeque;

use tandem_merge::{Object, OriginIndex, PartEnd, is_paged};

use super::Mode;
use super::image::visit_range;
use super::local_range::LocalRange;
use super::outline::{Found, Outline};
use super::packed::{PackedObjects, pack_later, pack_object, part_of};
use super::part::{PartRange, copy_part};
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::hash::hash_key;
use crate::tree::{ReadScope, States, Tree};

/// Largest number of outlines whose chunks have not arrived.
pub const OUTLINES_MAX: usize = 64;
/// The search for a chunk reads this many times its size, within the bounds below, however much the range holds here.
const READ_FACTOR: u64 = 4;
const READ_BYTES_MIN: u64 = 1 << 20;
const READ_BYTES_MAX: u64 = 32 << 20;

/// Local objects are kept for a chunk up to its size and this many bytes. If there are more, they are read again.
const KEPT_BYTES: usize = 16 << 10;

/// A chunk of the source.
pub(super) struct Completed {
    /// All of its objects.
    pub(super) packed: Vec<u8>,
    /// `None` if the two sides have to be compared in full.
    pub(super) unequal: Option<Unequal>,
}

/// The objects of both sides in the buckets that differ.
pub(super) struct Unequal {
    pub(super) theirs: Vec<u8>,
    /// Consecutive ranges that cover the chunk. There are none for a part of a large object, which is then equal.
    pub(super) ours: Vec<LocalRange>,
}

/// What a merge has learned from the local objects of an outline.
struct Compared {
    /// For each bucket, whether the local objects match it.
    is_equal: Vec<bool>,
    /// The local objects of the other buckets.
    ours: Vec<LocalRange>,
}

/// The receiver's state between outlines and their chunks, which arrive in the same order.
pub(super) struct Comparison {
    mode: Mode,
    awaited: VecDeque<(Found, Option<Compared>)>,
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
    /// Begins to compare. `part_end` is the element after which a large object continues.
    pub(super) fn new(mode: Mode, part_end: Option<PartEnd>) -> Self {
        Self {
            mode,
            awaited: VecDeque::new(),
            part_end,
        }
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
        let mut compared = None;
        if self.mode == Mode::Merge {
            compared = match &part {
                Some(part) => compare_part(database, map, &outline, part, &mut found),
                None => compare_range(database, map, &outline, &mut found),
            };
        }
        if let Some(remnant) = database.remnant().filter(|_| !found.is_complete()) {
            let mut packer = Packer::new(map, &outline);
            drop(match &part {
                Some(part) => packer.read_part_of_remnant(database, &remnant, part),
                None => packer.read_range_of_remnant(database, &remnant, &outline),
            });
            found.add(&outline, &packer.packed);
        }
        if self.mode != Mode::Merge && !found.is_complete() {
            let mut packer = Packer::new(map, &outline);
            drop(match &part {
                Some(part) => packer.read_part(database, part),
                None => packer.read_range(database, &outline),
            });
            found.add(&outline, &packer.packed);
        }
        let request = found.request();
        self.awaited.push_back((found, compared));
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
    pub(super) fn complete(&mut self, received: Vec<u8>) -> Result<Completed, StoreError> {
        let Some((found, compared)) = self.awaited.pop_front() else {
            return Ok(Completed {
                packed: received,
                unequal: None,
            });
        };
        let (packed, places) = found.complete(received)?;
        let unequal = compared.and_then(|Compared { is_equal, ours }| {
            if !is_equal.contains(&true) {
                let theirs = packed.clone();
                return Some(Unequal { theirs, ours });
            }
            let buckets = places?.into_iter().zip(is_equal);
            let differing = buckets.filter(|(_, is_equal)| !is_equal);
            let theirs: Vec<&[u8]> = differing.map(|(place, _)| &packed[place]).collect();
            let theirs = theirs.concat();
            Some(Unequal { theirs, ours })
        });
        Ok(Completed { packed, unequal })
    }
}

/// Finds a part among the local elements. Returns `None` unless it is equal.
fn compare_part(
    database: &Database,
    map: &OriginMap,
    outline: &Outline<'_>,
    part: &WantedPart<'_>,
    found: &mut Found,
) -> Option<Compared> {
    let mut packer = Packer::new(map, outline);
    drop(packer.read_part(database, part));
    found.add(outline, &packer.packed);
    found.is_complete().then(|| Compared {
        is_equal: found.matches(),
        ours: Vec::new(),
    })
}

/// Finds the buckets of an outline among the local objects. Returns `None` if they were not all read, or are too many to
/// keep.
fn compare_range(
    database: &Database,
    map: &OriginMap,
    outline: &Outline<'_>,
    found: &mut Found,
) -> Option<Compared> {
    let mut packer = Packer::new(map, outline);
    let mut ranges = Vec::new();
    let mut foreign = Vec::new();
    let mut unread = Some(outline.first);
    while let Some(first) = unread
        && packer.bytes_left > 0
        && let Ok(range) = LocalRange::read(database, first, outline.last)
    {
        for object in range.objects() {
            if !packer.add(object.key, object.state) {
                foreign.push(outline.bucket_of(object.hash));
            }
        }
        unread = (range.last < outline.last).then(|| range.last + 1);
        ranges.push(range);
    }
    found.add(outline, &packer.packed);
    if unread.is_some() {
        return None;
    }
    for bucket in foreign {
        found.forget(bucket);
    }
    let is_equal = found.matches();
    let differs = |hash| !is_equal[outline.bucket_of(hash)];
    let ours: Vec<_> = ranges.iter().map(|it| it.filter(differs)).collect();
    let kept_bytes: usize = ours.iter().map(LocalRange::bytes).sum();
    let fits = kept_bytes.saturating_sub(KEPT_BYTES) as u64 <= outline.bytes;
    fits.then_some(Compared { is_equal, ours })
}

/// Packs local objects with the origin indexes of the source.
struct Packer {
    /// The source's index at each local one. `None` if they are the same.
    indexes: Option<Vec<Option<OriginIndex>>>,
    bytes_left: usize,
    packed: Vec<u8>,
    /// Buffer for one translated state.
    state: Vec<u8>,
}

impl Packer {
    fn new(map: &OriginMap, outline: &Outline<'_>) -> Self {
        let bytes = outline.bytes.saturating_mul(READ_FACTOR);
        let indexes = (!map.is_identity()).then(|| {
            let inverse = map.inverse();
            let end = inverse.keys().next_back().map_or(0, |it| it.0 + 1);
            let indexes = (0..end).map(|at| inverse.get(&OriginIndex(at)).copied());
            indexes.collect()
        });
        Self {
            indexes,
            bytes_left: bytes.clamp(READ_BYTES_MIN, READ_BYTES_MAX) as usize,
            packed: Vec::new(),
            state: Vec::new(),
        }
    }

    /// Packs a state after `head`. Returns false if it refers to an origin that the source does not know.
    fn pack(&mut self, key: &[u8], head: &[u8], state: &[u8]) -> bool {
        self.state.clear();
        self.state.extend_from_slice(head);
        match &self.indexes {
            None => self.state.extend_from_slice(state),
            Some(indexes) => {
                let map = |index: OriginIndex| *indexes.get(index.at())?;
                if Object::translate(state, &map, &mut self.state).is_err() {
                    return false;
                }
            }
        }
        pack_object(&mut self.packed, key, &self.state);
        true
    }

    /// Adds an object, which is large if it has no state. Returns false if it was left out.
    fn add(&mut self, key: &[u8], state: Option<&[u8]>) -> bool {
        let bytes = key.len() + state.map_or(0, <[u8]>::len);
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        let Some(state) = state else {
            pack_later(&mut self.packed, key);
            return true;
        };
        self.pack(key, &[], state)
    }

    fn add_part(&mut self, part: &WantedPart<'_>, elements: &Object) {
        let mut state = Vec::new();
        elements.encode(&mut state);
        self.pack(part.key, part.head, &state);
    }

    fn read_range(&mut self, database: &Database, outline: &Outline<'_>) -> Result<(), StoreError> {
        visit_range(database, outline.first, outline.last, |key, state| {
            self.add(key, state);
            self.bytes_left > 0
        })
    }

    fn read_range_of_remnant(
        &mut self,
        database: &Database,
        remnant: &Tree,
        outline: &Outline<'_>,
    ) -> Result<(), StoreError> {
        let states = States {
            tree: remnant,
            large_bytes: database.options.large_bytes,
        };
        for row in remnant.scan(outline.first, outline.last) {
            let row = row?;
            // Without pages, its revision may be unfinished, and the shared rows then refer to those of another tree.
            let is_readable = !is_paged(row.state()) || remnant.has_pages();
            let state = is_readable.then(|| states.of_row(&row)).flatten();
            self.add(row.key(), state.as_deref());
            if self.bytes_left == 0 {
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

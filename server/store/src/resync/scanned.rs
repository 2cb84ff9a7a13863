//! Reads the chunks of a source, and checks that they are in order.

use tandem_merge::{DecodeError, Object, Origins, PartEnd, is_unordered};

use super::packed::{PackedObjects, part_of};
use super::source::Chunk;
use crate::database::OriginMap;
use crate::error::{ResyncError, StoreError};
use crate::hash::{hash_key, stripe_of};

/// Checks that a chunk begins at the hash `next`, and moves that past it. It is `None` after the last chunk.
pub(super) fn check_order(next: &mut Option<u64>, chunk: &Chunk) -> Result<(), ResyncError> {
    let (first, last) = (chunk.first, chunk.last);
    if *next != Some(first) || last < first || stripe_of(first) != stripe_of(last) {
        return Err(ResyncError::ChunkOutOfOrder { first, last });
    }
    *next = last.checked_add(1);
    Ok(())
}

/// One of the source's objects, as it was received.
#[derive(Clone, Copy)]
pub(super) struct Scanned<'c> {
    pub(super) hash: u64,
    pub(super) key: &'c [u8],
    pub(super) state: &'c [u8],
}

impl Scanned<'_> {
    /// Returns the object with local origin indexes.
    pub(super) fn decode(self, map: &OriginMap, origins: &Origins) -> Result<Object, DecodeError> {
        let map = |index| map.get(index);
        if is_unordered(self.state) {
            Object::decode_unordered(self.key, self.state, &map, origins)
        } else {
            Object::decode(self.key, self.state, &map)
        }
    }
}

/// The source's objects of a chunk.
pub(super) struct ScannedObjects<'c> {
    packed: PackedObjects<'c>,
    range: (u64, u64),
    before: Option<(u64, &'c [u8])>,
}

impl<'c> ScannedObjects<'c> {
    pub(super) fn new(chunk: &Chunk, packed: &'c [u8]) -> Self {
        Self {
            packed: PackedObjects::new(packed),
            range: (chunk.first, chunk.last),
            before: None,
        }
    }

    pub(super) fn next_object(&mut self) -> Result<Option<Scanned<'c>>, StoreError> {
        let Some((key, state)) = self.packed.next_object()? else {
            return Ok(None);
        };
        let hash = hash_key(key);
        let (first, last) = self.range;
        if hash < first || hash > last || self.before.is_some_and(|before| before >= (hash, key)) {
            return Err(ResyncError::Protocol("objects out of order").into());
        }
        self.before = Some((hash, key));
        Ok(Some(Scanned { hash, key, state }))
    }
}

/// A part of one of the source's large objects.
pub(super) struct ScannedPart<'c> {
    pub(super) key: &'c [u8],
    pub(super) from: Option<PartEnd>,
    pub(super) to: Option<PartEnd>,
    state: &'c [u8],
}

impl ScannedPart<'_> {
    /// Returns its elements with local origin indexes, or `None` if the key no longer exists.
    pub(super) fn decode(&self, map: &OriginMap) -> Result<Option<Object>, DecodeError> {
        match self.state {
            [] => Ok(None),
            state => Object::decode(self.key, state, &|index| map.get(index)).map(Some),
        }
    }
}

/// The source's large objects, which follow all others.
#[derive(Default)]
pub(super) struct ScannedParts {
    /// The key of the incomplete object, and the end of its last part.
    open: Option<(Vec<u8>, PartEnd)>,
}

impl ScannedParts {
    /// Reads the part in the next chunk.
    pub(super) fn next_part<'c>(
        &mut self,
        packed: &'c [u8],
        map: &OriginMap,
    ) -> Result<ScannedPart<'c>, StoreError> {
        let Some((key, state)) = PackedObjects::new(packed).next_object()? else {
            return Err(ResyncError::Protocol("a part without an object").into());
        };
        let from = match self.open.take() {
            Some((open, from)) if open == key => Some(from),
            Some(_) => return Err(ResyncError::Protocol("parts out of order").into()),
            None => None,
        };
        let mut reader = part_of(state)?;
        let to = PartEnd::decode(&mut reader, &|index| map.get(index))?;
        self.open = to.clone().map(|end| (key.to_vec(), end));
        Ok(ScannedPart {
            key,
            from,
            to,
            state: reader.rest(),
        })
    }

    /// Fails if an object is incomplete.
    pub(super) fn check_complete(&self) -> Result<(), ResyncError> {
        match self.open {
            Some(_) => Err(ResyncError::Protocol("the scan ended within an object")),
            None => Ok(()),
        }
    }
}

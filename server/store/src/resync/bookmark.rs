//! How far a full resync has come, so that a source can continue it on another connection.
//!
//! Any source can, if it holds every record that the receiver has seen, and still has the log that the receiver lacks.
//! Each chunk is then a state between the floor and that source's history, as in a scan without interruption.
//!
//! A master that merges does not lack the records that it holds itself. It can therefore continue with a source that
//! has got those by a full resync in the other direction, and has no log of them.

use std::collections::VecDeque;

use tandem_merge::codec::{DecodeError, Reader, put_prefixed, put_varint};
use tandem_merge::{OriginIndex, PartEnd, VersionVector};

use super::packed::{PackedObjects, is_later, part_of};
use crate::database::OriginMap;

/// Limit of the names of awaited large objects, which have to fit into one message.
const NAME_BYTES_MAX: usize = 12 << 20;
/// Upper bound of the bytes that encode the length of a name.
const LENGTH_BYTES: usize = 4;

/// The rest of a scan.
#[derive(Debug, Clone)]
pub(super) struct Remainder {
    /// First hash of the next chunk; `None` when only large objects remain.
    pub(super) next: Option<u64>,
    /// Keys of the announced large objects. The next part of the first one begins after `from`.
    pub(super) large: VecDeque<Vec<u8>>,
    pub(super) from: Option<PartEnd>,
}

impl Remainder {
    pub(super) fn everything() -> Self {
        Self {
            next: Some(0),
            large: VecDeque::new(),
            from: None,
        }
    }

    /// Passes a part of the first large object.
    pub(super) fn pass_part(&mut self, end: Option<PartEnd>) {
        if end.is_none() {
            self.large.pop_front();
        }
        self.from = end;
    }
}

/// The progress of a receiver, with local origin indexes.
#[derive(Debug)]
pub(super) struct Bookmark {
    pub(super) remainder: Remainder,
    /// The source's history at the start of the scan, and the records that have arrived since.
    pub(super) logged: VersionVector,
    /// These records, and those whose effects have arrived in chunks.
    pub(super) seen: VersionVector,
    name_bytes: usize,
}

impl Bookmark {
    /// Marks the start of a scan, at which the source has this version vector.
    pub(super) fn new(start: VersionVector) -> Self {
        Self {
            remainder: Remainder::everything(),
            logged: start.clone(),
            seen: start,
            name_bytes: 0,
        }
    }

    pub(super) fn pass_record(&mut self, origin: OriginIndex, sequence: u64) {
        self.logged.raise(origin, sequence);
        self.seen.raise(origin, sequence);
    }

    /// Moves past a chunk that ends at the hash `last`. Returns `None` if the scan can no longer be continued.
    pub(super) fn after_chunk(
        mut self,
        last: u64,
        vv: &VersionVector,
        packed: &[u8],
        map: &OriginMap,
    ) -> Option<Self> {
        self.seen.join(vv);
        let mut objects = PackedObjects::new(packed);
        if self.remainder.next.is_none() {
            let (key, state) = objects.next_object().ok()??;
            if self.remainder.large.front()? != key {
                return None;
            }
            let end = PartEnd::decode(&mut part_of(state).ok()?, &|index| map.get(index));
            self.remainder.pass_part(end.ok()?);
            return Some(self);
        }
        while let Some((key, state)) = objects.next_object().ok()? {
            if is_later(state) {
                self.name_bytes += LENGTH_BYTES + key.len();
                self.remainder.large.push_back(key.to_vec());
            }
        }
        self.remainder.next = last.checked_add(1);
        (self.name_bytes <= NAME_BYTES_MAX).then_some(self)
    }

    /// Encodes it with the origin indexes of a source. Returns `None` if that source does not know all origins.
    /// The source need not send the records in `local`.
    pub(super) fn encode_for(&self, map: &OriginMap, local: &VersionVector) -> Option<Vec<u8>> {
        let indexes = map.inverse();
        let translate = |index: OriginIndex| indexes.get(&index).copied();
        let mut logged = self.logged.clone();
        for (index, row) in local.rows() {
            if indexes.contains_key(&index) && row.holes.is_empty() {
                logged.raise(index, row.high);
            }
        }
        let mut out = Vec::new();
        for vv in [&logged, &self.seen] {
            let mut translated = VersionVector::new();
            for (index, row) in vv.rows() {
                translated.raise(translate(index)?, row.high);
            }
            translated.encode(&mut out);
        }
        let Remainder { next, large, from } = &self.remainder;
        out.push(next.is_some().into());
        put_varint(&mut out, next.unwrap_or(0));
        // Decoding is the only way to translate the position in a list.
        let mut position = Vec::new();
        PartEnd::encode(from.as_ref(), &mut position);
        let from = PartEnd::decode(&mut Reader::new(&position), &translate).ok()?;
        PartEnd::encode(from.as_ref(), &mut out);
        for key in large {
            put_prefixed(&mut out, key);
        }
        Some(out)
    }

    /// Decodes it at a source that has this many origins.
    pub(super) fn decode(encoded: &[u8], origins: usize) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(encoded);
        let mut bookmark = Self::new(VersionVector::decode(&mut reader, origins)?);
        bookmark.seen = VersionVector::decode(&mut reader, origins)?;
        let has_next = reader.byte("stage of the scan")? != 0;
        let next = reader.varint("next hash")?;
        bookmark.remainder.next = has_next.then_some(next);
        let known = |index: OriginIndex| (index.at() < origins).then_some(index);
        bookmark.remainder.from = PartEnd::decode(&mut reader, &known)?;
        while !reader.is_empty() {
            let key = reader.prefixed("key of a large object")?;
            bookmark.remainder.large.push_back(key.to_vec());
        }
        Ok(bookmark)
    }
}

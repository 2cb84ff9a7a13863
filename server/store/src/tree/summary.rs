//! Metadata that a checkpoint stores in the tree. It is part of the run, so it stays correct after a crash between the
//! run and its manifest.
//!
//! ```text
//! keys i64 | keys with an expiry i64 | (origin, sequence) of each record with copies
//! table of origins | 1 if the stubs are up to date, in a row of its own
//! LSN of the last record u64, in a row of its own
//! ```

use super::error::TreeError;
use super::row_key::{PAGE_HASH, RowKey};
use super::{Sink, Tree};
use crate::counts::Counts;
use crate::lsn::Lsn;
use std::io;
use tandem_merge::codec::{Reader, put_varint};
use tandem_merge::{DecodeError, Dot, OriginIndex, Origins};

/// Key of the row: page number 0, which is never allocated.
const KEY: [u8; 8] = [0; 8];
const ORIGINS_KEY: [u8; 9] = [0; 9];
const LAST_RECORD_KEY: [u8; 10] = [0; 10];

#[derive(Debug)]
pub(crate) struct Summary {
    pub(crate) counts: Counts,
    /// Records whose copies the tree contains, and which a restart may still replay.
    pub(crate) copies: Vec<Dot>,
    /// All origins that the objects refer to. They determine the order of lists, so replay needs them from its first
    /// record on.
    pub(crate) origins: Origins,
    /// The tree has no effect of a record after this LSN. `Lsn::MAX` in the trees of earlier releases.
    pub(crate) last_record: Lsn,
    /// Whether the stubs are up to date. Earlier releases ignore stubs, and rewrite the row without this field.
    pub(crate) keeps_stubs: bool,
    /// Whether `counts.expires` is right. Earlier releases take the roster of a hash for an expiry, and rewrite the row
    /// without this field.
    pub(crate) knows_rosters: bool,
}

impl Summary {
    /// Returns the keys of its rows.
    pub(crate) fn rows() -> [Vec<u8>; 3] {
        let keys: [&[u8]; 3] = [&KEY, &ORIGINS_KEY, &LAST_RECORD_KEY];
        keys.map(|key| RowKey::of_key(PAGE_HASH, key).0)
    }

    fn decode(row: &[u8], origins: Option<&[u8]>, lsn: Option<&[u8]>) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(row);
        let counts = Counts {
            keys: reader.fixed64("key count")? as i64,
            expires: reader.fixed64("expires count")? as i64,
        };
        let mut copies = Vec::new();
        while !reader.is_empty() {
            copies.push(Dot {
                origin: OriginIndex(reader.varint32("origin")?),
                sequence: reader.varint("sequence")?,
            });
        }
        let mut second = origins.map(Reader::new);
        let origins = second.as_mut().map(Origins::decode);
        let marks = second.map_or(&[][..], |reader| reader.rest());
        Ok(Self {
            counts,
            copies,
            origins: origins.transpose()?.unwrap_or_default(),
            last_record: lsn
                .map_or(Ok(Lsn::MAX), |row| Reader::new(row).fixed64("lsn").map(Lsn))?,
            keeps_stubs: marks.first() == Some(&1),
            knows_rosters: marks.get(1) == Some(&1),
        })
    }
}

impl Tree {
    /// Returns the summary; `None` if no checkpoint has written to this tree.
    pub(crate) fn summary(&self) -> Result<Option<Summary>, TreeError> {
        let row = self.get(PAGE_HASH, &KEY)?;
        let origins = self.get(PAGE_HASH, &ORIGINS_KEY)?;
        let lsn = self.get(PAGE_HASH, &LAST_RECORD_KEY)?;
        let summary = row
            .map(|row| Summary::decode(&row, origins.as_deref(), lsn.as_deref()))
            .transpose();
        summary.map_err(|error| self.error("read", io::Error::other(error).into()))
    }
}

impl Sink<'_> {
    /// Writes the summary, unless the run is empty and the tree intact. Must follow all keys and precede all pages.
    pub(crate) fn put_summary(&mut self, summary: &Summary) -> Result<(), TreeError> {
        if self.count == 0 && self.health.damage().is_none() {
            return Ok(());
        }
        let Counts { keys, expires } = summary.counts;
        let mut row = [keys, expires].map(i64::to_le_bytes).concat();
        for dot in &summary.copies {
            put_varint(&mut row, dot.origin.0.into());
            put_varint(&mut row, dot.sequence);
        }
        self.put(PAGE_HASH, &KEY, Some(row))?;
        let mut origins = Vec::new();
        summary.origins.encode(&mut origins);
        origins.extend([summary.keeps_stubs, summary.knows_rosters].map(u8::from));
        self.put(PAGE_HASH, &ORIGINS_KEY, Some(origins))?;
        let lsn = summary.last_record.0.to_le_bytes();
        self.put(PAGE_HASH, &LAST_RECORD_KEY, Some(lsn.to_vec()))
    }
}

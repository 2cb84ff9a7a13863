//! Segments, the files of the log: their names, heads and in-memory metadata.

use crate::lsn::Lsn;
use std::path::{Path, PathBuf};
use tandem_merge::codec::{DecodeError, Reader, put_varint};
use tandem_merge::{Origins, VersionVector};

/// Version of the segment format that this release writes.
pub(super) const FORMAT: u64 = 1;
const MAGIC: &[u8; 8] = b"TNDMLOG\n";

/// First entry of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentHead {
    /// Number of the segment, from 1.
    pub number: u64,
    /// LSN of the segment's first byte.
    pub base: Lsn,
    /// The origin table at the start of the segment. Later origins are announced before their first use.
    pub origins: Origins,
    /// The version vector at the start of the segment. A receiver that covers it can start here.
    pub vv: VersionVector,
}

impl SegmentHead {
    /// Returns the summary that is kept in memory.
    pub fn info(&self) -> SegmentInfo {
        SegmentInfo {
            number: self.number,
            base: self.base,
            vv: self.vv.clone(),
        }
    }

    /// Encodes the payload of the head entry.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        put_varint(&mut out, FORMAT);
        put_varint(&mut out, self.number);
        put_varint(&mut out, self.base.0);
        self.origins.encode(&mut out);
        self.vv.encode(&mut out);
        out
    }

    /// Decodes the payload of a head entry. Fails for an unknown format.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        if reader.bytes(MAGIC.len(), "segment magic")? != MAGIC {
            return Err(reader.error("segment magic"));
        }
        if reader.varint("segment format")? != FORMAT {
            return Err(reader.error("segment format 1 (a newer release wrote this log)"));
        }
        let number = reader.varint("segment number")?;
        let base = reader.varint("segment base")?;
        // Offsets are added to the base without overflow checks.
        if i64::try_from(base).is_err() {
            return Err(reader.error("segment base within bounds"));
        }
        let origins = Origins::decode(&mut reader)?;
        let vv = VersionVector::decode(&mut reader, origins.len())?;
        Ok(Self {
            number,
            base: Lsn(base),
            origins,
            vv,
        })
    }
}

/// A position in the log as `INFO` shows it: segment number and byte offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Position {
    /// Number of the segment.
    pub segment: u64,
    /// Offset in bytes.
    pub offset: u64,
}

/// A segment that exists on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentInfo {
    /// Number, from 1.
    pub number: u64,
    /// LSN of its first byte.
    pub base: Lsn,
    /// The version vector at the start of the segment.
    pub vv: VersionVector,
}

/// Path of a segment in the log's directory.
pub(super) fn path_of(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("log.{number:010}"))
}

/// Number of a segment file; `None` for other files.
pub(super) fn number_of(path: &Path) -> Option<u64> {
    path.file_name()?
        .to_str()?
        .strip_prefix("log.")?
        .parse()
        .ok()
}

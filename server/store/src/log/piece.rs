//! Bytes of a log with their place in its files, as the ring keeps them.
//!
//! ```text
//! database varint | segment varint | offset varint | LSN varint | length varint | bytes
//! ```

use super::segment::{Position, number_of, path_of};
use crate::disk::{Disk, DiskFile};
use crate::lsn::Lsn;
use std::io;
use std::path::Path;
use std::sync::Arc;
use tandem_merge::codec::{DecodeError, Reader, put_varint};
use tandem_proto::StoredDatabase;

/// Adjacent bytes of one segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Piece<'b> {
    pub(crate) database: StoredDatabase,
    pub(crate) position: Position,
    /// LSN of the first byte.
    pub(crate) start: Lsn,
    pub(crate) bytes: &'b [u8],
}

/// Appends the fields that precede the bytes of a piece.
pub(super) fn put_head(
    out: &mut Vec<u8>,
    database: StoredDatabase,
    position: Position,
    start: Lsn,
    length: usize,
) {
    let Position { segment, offset } = position;
    for field in [database.0.into(), segment, offset, start.0, length as u64] {
        put_varint(out, field);
    }
}

impl<'b> Piece<'b> {
    pub(super) fn decode(reader: &mut Reader<'b>) -> Result<Self, DecodeError> {
        Ok(Self {
            database: StoredDatabase(reader.varint32("database")?),
            position: Position {
                segment: reader.varint("segment")?,
                offset: reader.varint("offset")?,
            },
            start: Lsn(reader.varint("lsn")?),
            bytes: reader.prefixed("bytes of a log")?,
        })
    }

    /// Returns the LSN after the last byte.
    pub(crate) fn end(&self) -> Lsn {
        self.start + self.bytes.len() as u64
    }

    /// Writes pieces of one log, in order of their LSNs, to its `directory`, and syncs them. Returns the end of the
    /// last one that has a place there.
    pub(crate) fn write_back(disk: &dyn Disk, directory: &Path, all: &[Self]) -> io::Result<Lsn> {
        let mut end = Lsn::ZERO;
        for pieces in all.chunk_by(|a, b| a.position.segment == b.position.segment) {
            let Some(file) = open_segment(disk, directory, pieces[0].position)? else {
                continue;
            };
            for piece in pieces {
                let length = file.len()?;
                if let Some(gap @ 1..) = piece.position.offset.checked_sub(length) {
                    // Durable bytes are lost. The records after them tell recovery which.
                    file.append(length, &vec![0; gap as usize])?;
                }
                file.append(piece.position.offset, piece.bytes)?;
                end = end.max(piece.end());
            }
            file.sync()?;
        }
        Ok(end)
    }
}

/// Opens a segment, or creates it if it is the next one. Any other was purged or lost.
fn open_segment(
    disk: &dyn Disk,
    directory: &Path,
    position: Position,
) -> io::Result<Option<Arc<dyn DiskFile>>> {
    let (path, listed) = (path_of(directory, position.segment), disk.list(directory)?);
    if listed.contains(&path) {
        return disk.open(&path).map(Some);
    }
    let newest = listed.iter().filter_map(|it| number_of(it)).max();
    if position.segment != newest.unwrap_or(0) + 1 {
        return Ok(None);
    }
    disk.create_dir(directory)?;
    disk.create(&path).map(Some)
}

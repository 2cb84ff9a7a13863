//! The file of the journal, which is replaced as a whole. The limits of the ring keep it below 11 MiB.
//!
//! ```text
//! format u8 | last cursor | dropped | horizon | number of traces | traces | number of repeats | repeats
//!           | (entry | cursor | subject | count | seen)* | crc32c u32 LE
//! ```
//!
//! Format 1 has no repeats, and nothing after an entry. Its cursors are consecutive, and follow the one in its head.

use super::entry::Entry;
use super::ring::{Contents, Ledger, Trace};
use crate::disk::Disk;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tandem_merge::codec::{DecodeError, Reader, put_varint};

pub(super) const NAME: &str = "conflicts";
const FORMAT: u8 = 2;
/// The format of release 0.2.0.
const FORMAT_UNFOLDED: u8 = 1;
/// Free space that a save leaves, so that it does not draw on the [reserve](crate::reserve) of the data.
const SPARE_BYTES: u64 = 1 << 20;

/// The place of the file.
pub(super) struct JournalFile {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) directory: PathBuf,
}

impl JournalFile {
    /// Reads the file. A missing one is empty.
    pub(super) fn load(&self) -> io::Result<Contents> {
        let Some(bytes) = self.disk.read(&self.directory.join(NAME))? else {
            return Ok(Contents::default());
        };
        match bytes.split_last_chunk::<4>() {
            Some((body, sum)) if crc32c::crc32c(body) == u32::from_le_bytes(*sum) => {
                decode(body).map_err(io::Error::other)
            }
            _ => Err(io::Error::other("wrong checksum")),
        }
    }

    pub(super) fn store(&self, contents: &Contents) -> io::Result<()> {
        let bytes = encode(contents);
        if self.disk.space(&self.directory)?.free_bytes < bytes.len() as u64 + SPARE_BYTES {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.disk.replace(&self.directory.join(NAME), &bytes)
    }

    /// Removes the file durably. Unlike storing an empty one, this needs no free space.
    pub(super) fn remove(&self) -> io::Result<()> {
        match self.disk.remove(&self.directory.join(NAME)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => self.disk.sync_directory(&self.directory),
        }
    }
}

fn encode(contents: &Contents) -> Vec<u8> {
    let ledger = &contents.ledger;
    let mut out = vec![FORMAT];
    put_varint(&mut out, ledger.last_cursor);
    put_varint(&mut out, ledger.dropped);
    put_varint(&mut out, ledger.horizon_ms);
    put_varint(&mut out, ledger.traces.len() as u64);
    for trace in &ledger.traces {
        out.extend_from_slice(&trace.fingerprint.to_le_bytes());
        put_varint(&mut out, trace.time_ms);
    }
    put_varint(&mut out, ledger.repeats.len() as u64);
    for fingerprint in &ledger.repeats {
        out.extend_from_slice(&fingerprint.to_le_bytes());
    }
    for (cursor, entry) in &contents.entries {
        entry.encode(&mut out);
        put_varint(&mut out, *cursor);
        out.extend_from_slice(&entry.subject.to_le_bytes());
        put_varint(&mut out, entry.conflict.count);
        put_varint(&mut out, entry.seen);
    }
    let sum = crc32c::crc32c(&out);
    out.extend_from_slice(&sum.to_le_bytes());
    out
}

fn decode(body: &[u8]) -> Result<Contents, DecodeError> {
    let mut reader = Reader::new(body);
    let format = reader.byte("format")?;
    if format != FORMAT && format != FORMAT_UNFOLDED {
        return Err(reader.error("a known format"));
    }
    let mut ledger = Ledger {
        last_cursor: reader.varint("last cursor")?,
        dropped: reader.varint("dropped conflicts")?,
        horizon_ms: reader.varint("horizon")?,
        ..Ledger::default()
    };
    for _ in 0..reader.varint("number of traces")? {
        ledger.traces.push_back(Trace {
            fingerprint: reader.fixed64("fingerprint")?,
            time_ms: reader.varint("time")?,
        });
    }
    if format == FORMAT {
        for _ in 0..reader.varint("number of repeats")? {
            ledger.repeats.push_back(reader.fixed64("fingerprint")?);
        }
    }
    let mut entries = Vec::new();
    while !reader.is_empty() {
        let mut entry = Entry::decode(&mut reader)?;
        if format == FORMAT_UNFOLDED {
            ledger.last_cursor += 1;
            entries.push((ledger.last_cursor, entry));
            continue;
        }
        let cursor = reader.varint("cursor")?;
        entry.subject = reader.fixed64("subject")?;
        entry.set_count(reader.varint("count")?);
        entry.seen = reader.varint("seen writes")?;
        entries.push((cursor, entry));
    }
    Ok(Contents { ledger, entries })
}

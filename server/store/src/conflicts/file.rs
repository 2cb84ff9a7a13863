//! The file of the journal, which is replaced as a whole. The limits of the ring keep it below 10 MiB.
//!
//! ```text
//! format u8 | removed | dropped | horizon | number of traces | traces | entries | crc32c u32 LE
//! ```

use super::entry::Entry;
use super::ring::{Contents, Trace};
use crate::disk::Disk;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tandem_merge::codec::{DecodeError, Reader, put_varint};

pub(super) const NAME: &str = "conflicts";
const FORMAT: u8 = 1;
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
    let mut out = vec![FORMAT];
    put_varint(&mut out, contents.removed);
    put_varint(&mut out, contents.dropped);
    put_varint(&mut out, contents.horizon_ms);
    put_varint(&mut out, contents.traces.len() as u64);
    for trace in &contents.traces {
        out.extend_from_slice(&trace.fingerprint.to_le_bytes());
        put_varint(&mut out, trace.time_ms);
    }
    for entry in &contents.entries {
        entry.encode(&mut out);
    }
    let sum = crc32c::crc32c(&out);
    out.extend_from_slice(&sum.to_le_bytes());
    out
}

fn decode(body: &[u8]) -> Result<Contents, DecodeError> {
    let mut reader = Reader::new(body);
    if reader.byte("format")? != FORMAT {
        return Err(reader.error("a known format"));
    }
    let mut contents = Contents {
        removed: reader.varint("removed entries")?,
        dropped: reader.varint("dropped conflicts")?,
        horizon_ms: reader.varint("horizon")?,
        ..Contents::default()
    };
    for _ in 0..reader.varint("number of traces")? {
        contents.traces.push_back(Trace {
            fingerprint: reader.fixed64("fingerprint")?,
            time_ms: reader.varint("time")?,
        });
    }
    while !reader.is_empty() {
        contents.entries.push_back(Entry::decode(&mut reader)?);
    }
    Ok(contents)
}

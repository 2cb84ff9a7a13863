//! The manifest of a database, which names the current tree and the LSN at which replay starts. It is replaced
//! atomically, and is the root of recovery.

use crate::counts::{Counts, TreeContents};
use crate::disk::Disk;
use crate::error::StoreError;
use crate::lsn::Lsn;
use std::io;
use std::path::{Path, PathBuf};
use tandem_merge::History;
use tandem_merge::codec::{DecodeError, Reader, put_prefixed, put_varint};

const MAGIC: &[u8; 8] = b"TNDMMAN\n";
/// All formats have the same fields. The number keeps earlier releases away from a tree that they would misread.
const FORMAT: u64 = 5;
const FORMAT_UNORDERED: u64 = 2;
const CRC_BYTES: usize = 4;

/// The result of a checkpoint: a tree, and the LSN from which the log completes it.
///
/// ```text
///          oldest segment        replay_from           synced              head
/// log      ├─────────────────────┼─────────────────────┼───────────────────┤
/// tree     has all these records │ may have these      │ has none of these
///
/// base of the oldest segment ≤ replay_from ≤ synced
/// ```
///
/// `Database::store_manifest` asserts this chain, and that the tree is not marked for deletion.
#[derive(Debug, Clone, PartialEq)]
pub struct Manifest {
    /// Name of the tree's directory within the database directory.
    pub tree: String,
    /// LSN from which the log is replayed: the tree holds everything before it.
    pub replay_from: Lsn,
    /// The history at that LSN.
    pub history: History,
    /// Key counts of the tree.
    pub counts: Counts,
    /// Whether there may be counters. Only then must `FLUSHDB` search for contributions.
    pub counted: bool,
    /// The last timestamp that the local clock had issued.
    pub stamp: u64,
    /// LSN before which the log belongs to a discarded state, and is never sent to receivers.
    pub serve_from: Lsn,
    /// Whether most of the data was lost with a damaged file.
    pub hollow: bool,
}

/// The format in which a manifest was found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Format 2, whose tree has to be converted.
    Unordered,
    /// Format 3 or 4, whose tree can be used as it is.
    Earlier,
    /// The format that is written.
    Current,
}

/// Name of the file.
pub const FILE: &str = "MANIFEST";

impl Manifest {
    /// Returns the manifest of a new database.
    pub(crate) fn first() -> Self {
        Self::of_empty_tree("tree-1".to_owned(), Lsn::ZERO)
    }

    /// Returns a manifest that replays the log from `from` on, over an empty tree.
    pub(crate) fn of_empty_tree(tree: String, from: Lsn) -> Self {
        Self {
            tree,
            replay_from: from,
            history: History::default(),
            counts: Counts::default(),
            counted: false,
            stamp: 0,
            serve_from: from,
            hollow: false,
        }
    }

    pub(crate) fn contents(&self) -> TreeContents {
        TreeContents {
            counts: self.counts,
            has_counters: self.counted,
        }
    }

    /// Encodes the manifest, with a trailing checksum.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        put_varint(&mut out, FORMAT);
        put_prefixed(&mut out, self.tree.as_bytes());
        put_varint(&mut out, self.replay_from.0);
        put_varint(&mut out, self.counts.keys.max(0) as u64);
        put_varint(&mut out, self.counts.expires.max(0) as u64);
        out.push(u8::from(self.counted));
        put_varint(&mut out, self.stamp);
        put_varint(&mut out, self.serve_from.0);
        let mut history = Vec::new();
        self.history.encode(&mut history);
        put_prefixed(&mut out, &history);
        out.push(u8::from(self.hollow));
        let crc = crc32c::crc32c(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        out
    }

    /// Decodes a manifest of any known format.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        if !is_intact(bytes) {
            return Err(reader.error("manifest checksum"));
        }
        if reader.bytes(MAGIC.len(), "manifest magic")? != MAGIC
            || !(FORMAT_UNORDERED..=FORMAT).contains(&reader.varint("manifest format")?)
        {
            return Err(reader.error("manifest of format 2 to 5"));
        }
        let tree = String::from_utf8_lossy(reader.prefixed("tree name")?).into_owned();
        let replay_from = Lsn(reader.varint("replay position")?);
        let counts = Counts {
            keys: reader.varint("key count")? as i64,
            expires: reader.varint("expires count")? as i64,
        };
        let counted = reader.byte("counted")? != 0;
        let stamp = reader.varint("stamp")?;
        let serve_from = Lsn(reader.varint("serve position")?);
        let mut history = Reader::new(reader.prefixed("history")?);
        let history = History::decode(&mut history)?;
        // Older manifests lack this field.
        let hollow = reader.rest().len() > CRC_BYTES && reader.byte("hollow")? != 0;
        Ok(Self {
            tree,
            replay_from,
            history,
            counts,
            counted,
            stamp,
            serve_from,
            hollow,
        })
    }

    /// Returns the path of a database's manifest.
    pub fn path(directory: &Path) -> PathBuf {
        directory.join(FILE)
    }

    /// Reads the manifest of a database, with its format. Returns `None` if there is no manifest. The inner error
    /// describes a damaged one.
    pub fn load(
        disk: &dyn Disk,
        directory: &Path,
    ) -> io::Result<Result<Option<(Self, Format)>, String>> {
        let path = Self::path(directory);
        let Some(bytes) = disk.read(&path)? else {
            return Ok(Ok(None));
        };
        let format = bytes.get(MAGIC.len()).copied().map_or(0, u64::from);
        if format > FORMAT && is_intact(&bytes) {
            // Recovery would replace a damaged manifest, and remove its tree.
            let path = path.display();
            let text = format!("`{path}` is from a later release; start that release again");
            return Err(io::Error::new(io::ErrorKind::Unsupported, text));
        }
        let format = match format {
            FORMAT => Format::Current,
            FORMAT_UNORDERED => Format::Unordered,
            _ => Format::Earlier,
        };
        let decoded = Self::decode(&bytes).map(|manifest| Some((manifest, format)));
        Ok(decoded.map_err(|error| format!("`{}` is damaged: {error}", path.display())))
    }

    /// Replaces the manifest on disk atomically and durably.
    pub fn store(&self, disk: &dyn Disk, directory: &Path) -> Result<(), StoreError> {
        disk.replace(&Self::path(directory), &self.encode())
            .map_err(StoreError::io("write the manifest"))
    }
}

fn is_intact(bytes: &[u8]) -> bool {
    let parts = bytes.split_last_chunk::<CRC_BYTES>();
    parts.is_some_and(|(body, crc)| crc32c::crc32c(body) == u32::from_le_bytes(*crc))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    #[test]
    fn a_later_format_is_not_taken_for_damage() {
        let directory = tempfile::tempdir().unwrap();
        let load = |bytes: &[u8]| {
            std::fs::write(Manifest::path(directory.path()), bytes).unwrap();
            Manifest::load(&RealDisk, directory.path())
        };
        let mut bytes = [&MAGIC[..], b"\x06fields"].concat();
        assert!(load(&bytes).unwrap().unwrap_err().contains("damaged"));
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        let error = load(&bytes).unwrap_err();
        assert!(error.to_string().contains("later release"), "{error}");
    }
}

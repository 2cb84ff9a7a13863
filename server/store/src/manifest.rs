//! The manifest of a database: which tree is in force, and from where the log is replayed. Replaced as one step;
//! everything else is found from it.

use std::io;
use std::path::{Path, PathBuf};
use tandem_merge::History;
use tandem_merge::codec::{DecodeError, Reader, put_prefixed, put_varint};

use crate::counts::{Counts, TreeContents};
use crate::disk::Disk;

const MAGIC: &[u8; 8] = b"TNDMMAN\n";
const FORMAT: u64 = 3;
/// Has the same fields, but its tree has to be converted.
const FORMAT_UNORDERED: u8 = 2;
const CRC_BYTES: usize = 4;

/// The result of a checkpoint: a tree, and the LSN from which the log completes it.
///
/// ```text
/// log    ▕ oldest segment ─────────── replay_from ─────────── durable ─── head
/// tree   every record before replay_from ─┘└─ maybe later ones ─┘ none
///
/// base of the oldest segment ≤ replay_from ≤ durable
/// ```
///
/// `Database::store_manifest` asserts this chain, and that the tree is not marked for deletion.
#[derive(Debug, Clone, PartialEq)]
pub struct Manifest {
    /// Directory of the tree, inside the database's.
    pub tree: String,
    /// Lsn from which the log is replayed: the tree holds everything before it.
    pub replay_from: u64,
    /// The history at that lsn.
    pub history: History,
    /// Keys with content in the tree.
    pub counts: Counts,
    /// Whether counters were ever written: FLUSHDB has to look for contributions only then.
    pub counted: bool,
    /// Last own stamp given when this was written.
    pub stamp: u64,
    /// Lsn before which the log belongs to a state that was given up: it is never served.
    pub serve_from: u64,
    /// Whether most of what should be held was lost with a damaged file.
    pub hollow: bool,
}

/// Name of the file.
pub const FILE: &str = "MANIFEST";

impl Manifest {
    pub(crate) fn contents(&self) -> TreeContents {
        TreeContents {
            counts: self.counts,
            has_counters: self.counted,
        }
    }

    /// Encoded form, with a checksum at the end.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        put_varint(&mut out, FORMAT);
        put_prefixed(&mut out, self.tree.as_bytes());
        put_varint(&mut out, self.replay_from);
        put_varint(&mut out, self.counts.keys.max(0) as u64);
        put_varint(&mut out, self.counts.expires.max(0) as u64);
        out.push(u8::from(self.counted));
        put_varint(&mut out, self.stamp);
        put_varint(&mut out, self.serve_from);
        let mut history = Vec::new();
        self.history.encode(&mut history);
        put_prefixed(&mut out, &history);
        out.push(u8::from(self.hollow));
        let crc = crc32c::crc32c(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        out
    }

    /// Reads the encoded form.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let Some((body, crc)) = bytes.split_last_chunk::<CRC_BYTES>() else {
            return Err(reader.error("manifest checksum"));
        };
        if crc32c::crc32c(body) != u32::from_le_bytes(*crc) {
            return Err(reader.error("manifest checksum"));
        }
        if reader.bytes(MAGIC.len(), "manifest magic")? != MAGIC
            || !(FORMAT_UNORDERED.into()..=FORMAT).contains(&reader.varint("manifest format")?)
        {
            return Err(reader.error("manifest of format 2 or 3"));
        }
        let tree = String::from_utf8_lossy(reader.prefixed("tree name")?).into_owned();
        let replay_from = reader.varint("replay position")?;
        let counts = Counts {
            keys: reader.varint("key count")? as i64,
            expires: reader.varint("expires count")? as i64,
        };
        let counted = reader.byte("counted")? != 0;
        let stamp = reader.varint("stamp")?;
        let serve_from = reader.varint("serve position")?;
        let mut history = Reader::new(reader.prefixed("history")?);
        let history = History::decode(&mut history)?;
        // The first manifests of this format do not say so.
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

    /// Where the manifest of a database stands.
    pub fn path(directory: &Path) -> PathBuf {
        directory.join(FILE)
    }

    /// Reads the manifest of a database directory; `None` when there is none. The inner error says
    /// what is wrong with its bytes. The flag says whether its tree has to be converted.
    pub fn load(
        disk: &dyn Disk,
        directory: &Path,
    ) -> io::Result<Result<Option<(Self, bool)>, String>> {
        let path = Self::path(directory);
        let Some(bytes) = disk.read(&path)? else {
            return Ok(Ok(None));
        };
        let is_old = bytes.get(MAGIC.len()) == Some(&FORMAT_UNORDERED);
        let decoded = Self::decode(&bytes).map(|manifest| Some((manifest, is_old)));
        Ok(decoded.map_err(|error| format!("`{}` is damaged: {error}", path.display())))
    }

    /// Puts this manifest in force.
    pub fn store(&self, disk: &dyn Disk, directory: &Path) -> io::Result<()> {
        disk.replace(&Self::path(directory), &self.encode())
    }
}

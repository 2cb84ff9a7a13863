//! The `SYNCED` file: the durable LSN and version vector at the last sync. It lets recovery distinguish a log that was
//! truncated or removed from one that a crash has torn.
//!
//! The file is overwritten in place after each sync, and is synced itself only when the writes pause. After a power
//! loss it may be stale or torn, so it is only a lower bound.

use crate::disk::Disk;
use crate::lsn::Lsn;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_merge::codec::{DecodeError, Reader, put_varint};
use tandem_merge::{Origins, VersionVector};

const MAGIC: &[u8; 8] = b"TNDMSYN\n";
const FILE: &str = "SYNCED";
/// Size of the header: magic, body length and body checksum.
const HEAD_BYTES: usize = 16;

/// The durable state at a sync.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct SyncPoint {
    /// LSN up to which the log was durable.
    pub(crate) lsn: Lsn,
    /// LSN before which the log belongs to a discarded state.
    pub(crate) serve_from: Lsn,
    /// The origin table for `vv`.
    pub(crate) origins: Origins,
    /// The version vector at that LSN.
    pub(crate) vv: VersionVector,
}

impl SyncPoint {
    fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        put_varint(&mut body, self.lsn.0);
        put_varint(&mut body, self.serve_from.0);
        self.origins.encode(&mut body);
        self.vv.encode(&mut body);
        let mut out = MAGIC.to_vec();
        let length = u32::try_from(body.len()).expect("the table of origins is bounded");
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(&crc32c::crc32c(&body).to_le_bytes());
        out.extend_from_slice(&body);
        out
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let bad = |what| DecodeError { what, offset: 0 };
        let (head, rest) = bytes
            .split_first_chunk::<HEAD_BYTES>()
            .ok_or(bad("head of a sync point"))?;
        let number =
            |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
        let body = rest.get(..number(8) as usize).ok_or(bad("sync point"))?;
        if head[..8] != *MAGIC || crc32c::crc32c(body) != number(12) {
            return Err(bad("checksum of a sync point"));
        }
        let mut reader = Reader::new(body);
        let lsn = Lsn(reader.varint("lsn")?);
        let serve_from = Lsn(reader.varint("serve position")?);
        let origins = Origins::decode(&mut reader)?;
        let vv = VersionVector::decode(&mut reader, origins.len())?;
        Ok(Self {
            lsn,
            serve_from,
            origins,
            vv,
        })
    }

    /// Loads the sync point of a database. Returns LSN 0 if the file is missing or damaged.
    pub(crate) fn load(disk: &dyn Disk, directory: &Path) -> std::io::Result<Self> {
        let Some(bytes) = disk.read(&directory.join(FILE))? else {
            return Ok(Self::default());
        };
        Ok(Self::decode(&bytes).unwrap_or_else(|error| {
            tracing::info!(
                error = &error as &dyn std::error::Error,
                directory = %directory.display(),
                "the last sync is not known: damage at the end of the log counts as a torn tail"
            );
            Self::default()
        }))
    }
}

/// The `SYNCED` file. It is reopened for each sync, which saves a file descriptor per database.
pub(crate) struct SyncFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// The LSN that the file contains.
    lsn: Lsn,
    /// That LSN at the last call of [`take_settled`](Self::take_settled).
    reviewed: Lsn,
    /// The last LSN that it has returned.
    settled: Lsn,
}

impl SyncFile {
    /// Creates the file of a database unless it exists. `point` is its current content.
    pub(crate) fn of(disk: &Arc<dyn Disk>, directory: &Path, point: &SyncPoint) -> Self {
        let path = directory.join(FILE);
        if let Err(error) = disk.open(&path).or_else(|_| disk.create_unsynced(&path)) {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                path = %path.display(),
                "syncs are not written down"
            );
        }
        Self {
            disk: Arc::clone(disk),
            path,
            lsn: point.lsn,
            reviewed: point.lsn,
            settled: point.lsn,
        }
    }

    /// Returns the path of the file once, if it was written before the last call and not since.
    pub(crate) fn take_settled(&mut self) -> Option<PathBuf> {
        let is_idle = std::mem::replace(&mut self.reviewed, self.lsn) == self.lsn;
        if !is_idle || self.settled == self.lsn {
            return None;
        }
        self.settled = self.lsn;
        Some(self.path.clone())
    }

    pub(crate) fn lsn(&self) -> Lsn {
        self.lsn
    }

    /// Records a sync. Errors are ignored, because the old content is still a lower bound.
    pub(crate) fn put(&mut self, point: &SyncPoint) {
        if let Ok(file) = self.disk.open(&self.path)
            && file.append(0, &point.encode()).is_ok()
        {
            self.lsn = point.lsn;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_merge::Origin;
    use tandem_proto::{Epoch, ServerId};

    #[test]
    fn a_sync_point_decodes_with_trailing_bytes_but_not_when_truncated() {
        let mut origins = Origins::default();
        let mut vv = VersionVector::new();
        let origin = origins.intern(Origin {
            server_id: ServerId(1),
            epoch: Epoch(2),
            incarnation: 3,
        });
        vv.raise(origin, 77);
        let point = SyncPoint {
            lsn: Lsn(1 << 40),
            serve_from: Lsn(9),
            origins,
            vv,
        };
        let bytes = point.encode();
        assert_eq!(
            SyncPoint::decode(&[&bytes[..], b"rest"].concat()),
            Ok(point)
        );
        for length in 0..bytes.len() {
            assert!(SyncPoint::decode(&bytes[..length]).is_err());
        }
    }
}

//! A restore of one database into `TMPDIR`, for `tandem backup --verify`. No server runs on it, so no key expires.

use super::scratch::Scratch;
use anyhow::{Context as _, Result, ensure};
use std::collections::BTreeSet;
use std::sync::Arc;
use tandem_link::Frontier;
use tandem_link::backup::{Compared, Digest, Restore, Restored};
use tandem_store::disk::RealDisk;
use tandem_store::tree::Engine;
use tandem_store::{Options, Store};

/// Memory for blocks, and as much for changed objects.
const MEMORY_BYTES: usize = 16 << 20;
const FILES_MAX: usize = 256;

/// A restore on trial. Dropping it removes the data.
pub struct Trial {
    restore: Restore,
    store: Store,
    _scratch: Scratch,
}

impl Trial {
    /// Creates an empty database.
    pub fn begin() -> Result<Self> {
        let scratch = Scratch::create("verify")?;
        let options = Options {
            side_bytes: MEMORY_BYTES,
            ..Options::default()
        };
        let engine = Engine::new(MEMORY_BYTES as u64, FILES_MAX);
        let store = Store::open(
            &scratch.path(),
            1,
            Arc::new(RealDisk),
            engine,
            options,
            |_, _| {},
        )?;
        Ok(Self {
            restore: Restore::new(store.open_stored(0)?, BTreeSet::new()),
            store,
            _scratch: scratch,
        })
    }

    /// Consumes the next bytes of a backup. Returns whether the restore is complete.
    pub fn push(&mut self, bytes: &[u8]) -> Result<bool> {
        Ok(self.restore.push(bytes, &|| {})? != Restored::Partly)
    }

    /// Fails if the result differs from a digest. Without one, all keys count as left out.
    pub fn compare(&self, digest: Option<&Digest>) -> Result<Compared> {
        let database = self.store.open_stored(0)?;
        let Some(digest) = digest else {
            return Ok(Compared {
                equal: 0,
                left_out: database.cells.keys().max(0) as u64,
            });
        };
        let held = Frontier::of(database);
        ensure!(
            held.lacks(&digest.held) == 0 && digest.held.lacks(&held) == 0,
            "it has other writes than the source had, which happens while masters are disconnected; repeat the command"
        );
        digest.check(database)?.context(
            "the restored keys differ from those of the source; take a new backup, and report this",
        )
    }
}

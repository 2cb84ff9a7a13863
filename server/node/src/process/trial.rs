//! A restore of one database into `TMPDIR`, for the tools that verify or convert it. No server runs on it, so no key expires.

use super::scratch::Scratch;
use crate::feed::objects::copy_objects;
use anyhow::{Context as _, Result, ensure};
use std::collections::BTreeSet;
use std::sync::Arc;
use tandem_execute::{KeyState, RdbWriter};
use tandem_link::Frontier;
use tandem_link::backup::{Compared, Digest, Restore, Restored};
use tandem_merge::stamp::stamp_of_ms;
use tandem_proto::StoredDatabase;
use tandem_store::disk::RealDisk;
use tandem_store::tree::Engine;
use tandem_store::{Options, Store, read_copies};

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
            restore: Restore::new(store.open_stored(StoredDatabase(0))?, BTreeSet::new()),
            store,
            _scratch: scratch,
        })
    }

    /// Consumes the next bytes of a backup. Returns whether the restore is complete.
    pub fn push(&mut self, bytes: &[u8]) -> Result<bool> {
        Ok(self.restore.push(bytes, &|| {})? != Restored::Partly)
    }

    /// Writes the keys that have not expired at `wall_ms` to an RDB file, as those of the database `number`.
    pub fn write_keys(&self, number: u32, wall_ms: u64, file: &mut RdbWriter<'_>) -> Result<()> {
        let database = self.store.open_stored(StoredDatabase(0))?;
        let (origins, mut cursor) = (database.commit().history.origins.clone(), Some(0));
        while let Some(from) = cursor {
            let (objects, next) = copy_objects(database, from)?;
            read_copies(|| {
                for (_, object) in &objects {
                    let state = KeyState {
                        key: object.key(),
                        object: Some(object),
                        origins: &origins,
                        now: stamp_of_ms(wall_ms),
                        wall_ms,
                    };
                    file.key(number, &state);
                }
            })?;
            cursor = (next != 0).then_some(next);
        }
        Ok(())
    }

    /// Fails if the result differs from a digest. Without one, all keys count as left out.
    pub fn compare(&self, digest: Option<&Digest>) -> Result<Compared> {
        let database = self.store.open_stored(StoredDatabase(0))?;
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

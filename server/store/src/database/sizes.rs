//! Stores the sample of sizes that a quota keeps, so that a start needs no scan.
//!
//! ```text
//! replay_from of the manifest ≤ records in the stored sample ≤ durable log
//! ```
//!
//! Recovery loads the sample and updates it during the replay. So each checkpoint either stores or removes it.

use std::io;
use std::path::Path;

use super::Database;
use crate::disk::{Disk, RealDisk};
use crate::error::StoreError;
use crate::tree::Tree;
use crate::usage::Snapshot;

impl Database {
    /// Stores the sample between checkpoints, for the progress of its scan. Blocks; for a background thread.
    pub fn save_sizes(&self) -> Result<(), StoreError> {
        let _no_checkpoint = self.upkeep.lock();
        let tree = self.cells.tree();
        if !tree.is_empty() {
            self.store_sizes(&tree)?;
        }
        Ok(())
    }

    /// Stores the sample, or removes an outdated one. The checkpoint lock must be held.
    pub(super) fn store_sizes(&self, tree: &Tree) -> Result<(), StoreError> {
        let Some(directory) = tree.directory() else {
            return Ok(());
        };
        if let Some(snapshot) = self.cells.usage.snapshot() {
            if Snapshot::load(directory).as_ref() == Some(&snapshot) {
                return Ok(());
            }
            self.persist_log()?;
            // On a full volume, the checkpoint matters more than the scan that the sample saves.
            let stored = RealDisk.replace(&directory.join(Snapshot::FILE), &snapshot.encode());
            if stored.is_ok() {
                return Ok(());
            }
        }
        remove(directory).map_err(StoreError::io("remove the sample of sizes"))
    }
}

fn remove(directory: &Path) -> io::Result<()> {
    match RealDisk.remove(&directory.join(Snapshot::FILE)) {
        Ok(()) => RealDisk.sync_directory(directory),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use tandem_merge::{Kind, NEVER};

    use super::*;
    use crate::resync::tests::world::{Site, checkpoint, name, unload_all};
    use crate::usage::{Counting, Coverage};

    fn set(site: &mut Site, keys: std::ops::Range<u64>, bytes: usize) {
        site.command(|draft| {
            for key in keys {
                draft.set(name(key).as_bytes(), &vec![7; bytes], NEVER);
            }
        });
    }

    /// Returns a master with a complete sample, at a grain of 1 KiB.
    fn master() -> Site {
        let mut site = Site::new(1, 1).write_as_master();
        let usage = &site.database.cells.usage;
        usage.configure(Coverage::Sample, Counting::default());
        (0..10).for_each(|_| usage.coarsen());
        while site.database.index_more(0).unwrap() {}
        set(&mut site, 0..500, 100);
        checkpoint(&site.database);
        site
    }

    fn bytes(database: &Database) -> u64 {
        database.cells.usage.totals().bytes
    }

    #[test]
    fn the_size_survives_a_crash_without_a_scan_and_does_not_drift() {
        let mut site = master();
        let before = bytes(&site.database);
        unload_all(&site.database);
        set(&mut site, 0..200, 2_000);
        assert!(bytes(&site.database) > before + 300_000);
        let (_directory, recovered) = site.after_crash();
        assert!(!recovered.index_more(0).unwrap());
        assert_eq!(bytes(&recovered), bytes(&site.database));
        set(&mut site, 0..200, 100);
        assert_eq!(bytes(&site.database), before);
        site.flush();
        assert_eq!(bytes(&site.after_crash().1), 0);
    }

    #[test]
    fn a_checkpoint_without_a_quota_removes_the_sample() {
        let mut site = master();
        site.database
            .cells
            .usage
            .configure(Coverage::Off, Counting::default());
        set(&mut site, 0..1, 5_000);
        checkpoint(&site.database);
        assert!(!site.after_crash().1.cells.usage.is_on());
    }

    #[test]
    fn a_scan_continues_after_a_crash() {
        let site = master();
        site.database.cells.usage.reset();
        for _ in 0..100 {
            assert!(site.database.index_more(0).unwrap());
        }
        site.database.save_sizes().unwrap();
        let (_directory, recovered) = site.after_crash();
        assert!(recovered.cells.usage.scan().from > Some(0));
        while recovered.index_more(0).unwrap() {}
        assert_eq!(recovered.cells.usage.totals().keys, 500);
    }

    #[test]
    fn a_collection_that_has_shrunk_is_measured_after_a_crash() {
        let mut site = master();
        let before = bytes(&site.database);
        for value in [&[7; 1_000][..], &[7; 100]] {
            site.command(|draft| {
                for field in 0..500_u32 {
                    draft.put(b"large", Kind::Hash, &field.to_be_bytes(), value);
                }
            });
        }
        checkpoint(&site.database);
        let (_directory, recovered) = site.after_crash();
        for hash in recovered.cells.usage.unmeasured() {
            recovered.measure_large(hash, 0).unwrap();
        }
        let size = bytes(&recovered) - before;
        assert!((50_000..150_000).contains(&size), "{size}");
    }
}

//! Syncs tables in small steps while the engine writes them.
//!
//! The engine syncs a table once, at its end. Up to 64 MiB then occupy the disk at once, and appends to the log wait
//! behind them. Durability does not depend on this module, so it ignores errors: the kernel reports a failed write to
//! every descriptor of the file, and so to the engine's own sync.

use crate::disk::SYNC_STEP_BYTES;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// Polling interval. The engine writes about one step in this time.
const PERIOD: Duration = Duration::from_millis(5);
/// Longest interval, while nothing is written.
const PERIOD_MAX: Duration = Duration::from_millis(40);

/// A thread that syncs the new tables of a tree. It ends when this is dropped.
pub(super) struct Writeback {
    _alive: Sender<()>,
}

impl Writeback {
    /// Starts the thread. If that fails, the engine's own sync still applies.
    pub(super) fn begin(tree: &Path) -> Self {
        let (alive, ended) = channel();
        let mut tables = Tables::new(tree.join("tables"));
        let thread = std::thread::Builder::new().name("tandem-writeback".to_owned());
        drop(thread.spawn(move || {
            let mut period = PERIOD;
            while ended.recv_timeout(period) == Err(RecvTimeoutError::Timeout) {
                let grown = tables.grown();
                period = if grown.is_empty() {
                    PERIOD_MAX.min(period + PERIOD)
                } else {
                    PERIOD
                };
                for path in grown {
                    drop(File::open(path).and_then(|file| file.sync_data()));
                }
            }
        }));
        Self { _alive: alive }
    }
}

/// The tables in a directory. The engine names them by ascending numbers.
struct Tables {
    directory: PathBuf,
    /// The highest number of a table that existed at the start.
    last_old: Option<u64>,
    /// The length at the last sync, by number.
    synced: BTreeMap<u64, u64>,
}

impl Tables {
    fn new(directory: PathBuf) -> Self {
        Self {
            last_old: numbers(&directory).max(),
            directory,
            synced: BTreeMap::new(),
        }
    }

    /// Returns the new tables that have grown by a step since they were last returned.
    fn grown(&mut self) -> Vec<PathBuf> {
        let new = numbers(&self.directory).filter(|number| Some(*number) > self.last_old);
        new.filter_map(|number| {
            let path = self.directory.join(number.to_string());
            let (length, synced) = (
                fs::metadata(&path).ok()?.len(),
                self.synced.entry(number).or_default(),
            );
            (length >= *synced + SYNC_STEP_BYTES).then(|| {
                *synced = length;
                path
            })
        })
        .collect()
    }
}

fn numbers(directory: &Path) -> impl Iterator<Item = u64> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_tables_are_synced_and_once_per_step() {
        let directory = tempfile::tempdir().unwrap();
        let resize = |name: &str, length| {
            let path = directory.path().join(name);
            File::create(&path).unwrap().set_len(length).unwrap();
            path
        };
        resize("9", 2 * SYNC_STEP_BYTES);
        let mut tables = Tables::new(directory.path().to_owned());
        resize("10", SYNC_STEP_BYTES - 1);
        assert!(tables.grown().is_empty());
        for steps in [1, 2] {
            let path = resize("10", steps * SYNC_STEP_BYTES);
            assert_eq!(tables.grown(), [path]);
            assert!(tables.grown().is_empty());
        }
    }
}

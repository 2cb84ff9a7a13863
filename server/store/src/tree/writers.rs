//! Removes the tables that a failed ingestion or compaction has left. The engine would keep them until the next start,
//! and they may be what fills the volume.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use lsm_tree::{AbstractTree, AnyTree, Table};
use parking_lot::Mutex;

use super::files::check_version;

/// The ingestions and compactions of one tree.
#[derive(Debug, Default)]
pub(super) struct Writers(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    running: usize,
    has_failed: bool,
    /// Tables that are or were part of a version. The engine removes them after their last reader.
    listed: BTreeSet<u64>,
}

impl Writers {
    /// Runs work that writes tables. After a failure, the last writer to end cleans up.
    pub(super) fn run<T, E>(
        &self,
        tree: &AnyTree,
        directory: &Path,
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let mut state = self.0.lock();
        state.running += 1;
        state.note_tables(tree);
        drop(state);
        let outcome = work();
        let mut state = self.0.lock();
        state.running -= 1;
        state.has_failed |= outcome.is_err();
        state.note_tables(tree);
        if state.running == 0
            && let Err(error) = state.tidy(tree, directory)
        {
            let error = &error as &dyn std::error::Error;
            tracing::debug!(error, "failed to remove unfinished tables");
        }
        outcome
    }
}

impl State {
    fn note_tables(&mut self, tree: &AnyTree) {
        let version = tree.current_version();
        self.listed.extend(version.iter_tables().map(Table::id));
    }

    fn tidy(&mut self, tree: &AnyTree, directory: &Path) -> io::Result<()> {
        // A version that failed at its very end is current on disk, and needs its tables.
        let may_remove =
            self.has_failed && check_version(directory)? == tree.current_version().id();
        let mut listed = BTreeSet::new();
        for entry in std::fs::read_dir(directory.join("tables"))? {
            let entry = entry?;
            match entry.file_name().to_str().and_then(|it| it.parse().ok()) {
                Some(id) if self.listed.contains(&id) => drop(listed.insert(id)),
                Some(_) if may_remove => std::fs::remove_file(entry.path())?,
                _ => {}
            }
        }
        self.listed = listed;
        self.has_failed &= !may_remove;
        Ok(())
    }
}

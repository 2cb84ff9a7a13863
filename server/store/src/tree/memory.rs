//! In-memory trees for the simulator. Ingested rows count as durable, and outlive the simulated process.

use lsm_tree::Slice;
use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_lock::{Mutex, order};

/// One tree's keys and states.
#[derive(Clone, Default)]
pub(super) struct MemoryTree(Arc<Mutex<BTreeMap<Vec<u8>, Slice>, order::Innermost>>);

/// All trees, by directory.
#[derive(Clone, Default)]
pub(super) struct MemoryTrees(Arc<Mutex<BTreeMap<PathBuf, MemoryTree>, order::Innermost>>);

impl MemoryTrees {
    /// Returns the tree of a directory, creating it if necessary.
    pub(super) fn open(&self, directory: &Path) -> MemoryTree {
        let mut trees = self.0.lock();
        trees.entry(directory.to_path_buf()).or_default().clone()
    }

    /// Returns independent copies of all trees.
    pub(super) fn copy(&self) -> Self {
        let copy = Self::default();
        let trees = self.0.lock().clone();
        for (directory, tree) in trees {
            let rows = tree.0.lock().clone();
            *copy.open(&directory).0.lock() = rows;
        }
        copy
    }

    /// Lists the trees directly inside a directory.
    pub(super) fn list(&self, parent: &Path) -> Vec<PathBuf> {
        let trees = self.0.lock();
        let inside = trees.keys().filter(|path| path.parent() == Some(parent));
        inside.cloned().collect()
    }

    /// Removes a tree. Open handles can still read it.
    pub(super) fn remove(&self, directory: &Path) {
        self.0.lock().remove(directory);
    }
}

impl MemoryTree {
    pub(super) fn get(&self, key: &[u8]) -> Option<Slice> {
        self.0.lock().get(key).cloned()
    }

    pub(super) fn last_key(&self) -> Option<Slice> {
        let tree = self.0.lock();
        let last = tree.last_key_value();
        last.map(|(key, _)| Slice::from(key.as_slice()))
    }

    /// Returns a snapshot of the rows in a range.
    pub(super) fn range(&self, range: impl RangeBounds<Vec<u8>>) -> Vec<(Slice, Slice)> {
        let tree = self.0.lock();
        let pairs = tree.range(range);
        pairs
            .map(|(key, state)| (Slice::from(key.as_slice()), state.clone()))
            .collect()
    }

    /// Applies a run; `None` is a tombstone.
    pub(super) fn ingest(&self, run: Vec<(Vec<u8>, Option<Slice>)>) {
        let mut tree = self.0.lock();
        for (key, state) in run {
            match state {
                Some(state) => tree.insert(key, state),
                None => tree.remove(&key),
            };
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        let tree = self.0.lock();
        tree.iter()
            .map(|(key, state)| (key.len() + state.len()) as u64)
            .sum()
    }
}

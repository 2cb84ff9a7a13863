//! Rows that were read ahead, on their way to the command that needs them. Without this, the command would search the
//! filters of all runs a second time.

use lsm_tree::Slice;
use std::sync::OnceLock;
use tandem_lock::{Mutex, order};

const SLOTS_MIN: usize = 512;
/// A large tree has one more slot for this many bytes, up to a limit that is enough for thousands of waiting commands.
const BYTES_PER_SLOT: u64 = 512 << 10;
const EXTRA_SLOTS_MAX: u64 = 4 << 10;
/// Largest row that is kept. For a larger one, the search is a small part of the cost.
pub(super) const ROW_BYTES_MAX: usize = 4 << 10;

/// The key of a row, and its value if it exists.
type Slot = Mutex<Option<(Slice, Option<Slice>)>, order::Innermost>;

/// Results of lookups in one version of a tree. A result may be displaced by another one.
#[derive(Default)]
pub(super) struct Fetched {
    slots: OnceLock<Box<[Slot]>>,
    extra_slots: usize,
}

impl Fetched {
    pub(super) fn new(tree_bytes: u64) -> Self {
        Self {
            slots: OnceLock::new(),
            extra_slots: EXTRA_SLOTS_MAX.min(tree_bytes / BYTES_PER_SLOT) as usize,
        }
    }

    pub(super) fn put(&self, hash: u64, key: &[u8], value: Option<&[u8]>) {
        if key.len() + value.map_or(0, <[u8]>::len) <= ROW_BYTES_MAX {
            let count = SLOTS_MIN + self.extra_slots;
            let slots = self
                .slots
                .get_or_init(|| (0..count).map(|_| Slot::default()).collect());
            // The value is copied, so that it does not keep its whole block in memory.
            *slots[hash as usize % slots.len()].lock() = Some((key.into(), value.map(Slice::from)));
        }
    }

    pub(super) fn take(&self, hash: u64, key: &[u8]) -> Option<(Slice, Option<Slice>)> {
        let slots = self.slots.get()?;
        let mut slot = slots[hash as usize % slots.len()].lock();
        slot.take_if(|(kept, _)| **kept == *key)
    }
}

#[cfg(test)]
mod tests {
    use crate::tree::{Engine, RowKey, Tree, TreeError};

    #[test]
    fn a_row_that_was_read_ahead_is_not_used_after_a_newer_run() -> Result<(), TreeError> {
        let directory = tempfile::tempdir().unwrap();
        let tree = Tree::create(&Engine::new(1 << 20, 8), directory.path())?;
        for value in [Some(&b"old"[..]), Some(b"new"), None] {
            tree.read_ahead(&RowKey::of_key(1, b"k"));
            tree.ingest(|_, sink| sink.put(1, b"k", value))?;
            assert_eq!(tree.get(1, b"k")?.as_deref(), value);
            assert_eq!(tree.read_ahead(&RowKey::of_key(1, b"k")), value.is_some());
            assert_eq!(tree.get(1, b"k")?.as_deref(), value);
        }
        Ok(())
    }
}

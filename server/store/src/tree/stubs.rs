//! Stubs of long strings, which let `SET` and the sweeper remove one without reading it.
//!
//! A stub takes a few bytes beside its key. The stubs are stored together and in the order of the keys, so they stay in
//! the page cache when the values do not. A string need not have a stub, but a stub always describes the newest state
//! of its key: each checkpoint writes or removes it in the same run. Other runs are written only to new trees.
//!
//! ```text
//! size of the state u32 | what `Object::stub_of` returns
//! ```

use super::error::TreeError;
use super::row_key::{PAGE_HASH, RowKey, STUB_PREFIX};
use super::{Sink, Tree};
use lsm_tree::Slice;
use std::sync::atomic::Ordering;
use tandem_merge::Object;

/// Key of a row that exists if the tree has ever had a stub.
const MARK_KEY: [u8; 11] = [0; 11];
const SIZE_BYTES: usize = size_of::<u32>();
/// Longest key that gets a stub.
const STUB_KEY_BYTES_MAX: usize = 128;

impl Tree {
    /// Finds out whether there may be stubs. Called once for an existing tree, with what its summary says of them.
    pub(crate) fn look_for_stubs(&self, are_kept: bool) {
        let has_none = matches!(self.get(PAGE_HASH, &MARK_KEY), Ok(None));
        (self.has_stubs).store(are_kept && !has_none, Ordering::Release);
        (self.keeps_stubs).store(are_kept || has_none, Ordering::Release);
    }

    /// Returns the key of the row that says that there may be stubs, if the tree needs that row.
    pub(crate) fn mark_of_stubs(&self) -> Option<Vec<u8>> {
        let is_needed = self.has_stubs.load(Ordering::Acquire) || !self.keeps_stubs();
        is_needed.then(|| RowKey::of_key(PAGE_HASH, &MARK_KEY).0)
    }

    /// Whether all stubs are up to date.
    pub(crate) fn keeps_stubs(&self) -> bool {
        self.keeps_stubs.load(Ordering::Acquire)
    }

    /// Whether a key may have a stub.
    #[inline]
    pub(crate) fn may_have_stub(&self, key: &[u8]) -> bool {
        self.has_stubs.load(Ordering::Acquire) && key.len() <= STUB_KEY_BYTES_MAX
    }

    /// Returns the stub of a key.
    pub(crate) fn stub(&self, key: &[u8]) -> Result<Option<Slice>, TreeError> {
        if !self.may_have_stub(key) {
            return Ok(None);
        }
        let row = self.row(&RowKey::of_stub(key))?;
        Ok(row.and_then(|row| row.get(SIZE_BYTES..).map(Slice::from)))
    }
}

/// The stubs that a run writes and removes.
pub(crate) struct Stubs<'t> {
    tree: &'t Tree,
    /// Minimum size of a state that gets a stub.
    state_bytes_min: usize,
    changed: Vec<(Slice, Option<Slice>)>,
}

impl<'t> Stubs<'t> {
    pub(crate) fn new(tree: &'t Tree, state_bytes_min: usize) -> Self {
        Self {
            tree,
            state_bytes_min,
            changed: Vec::new(),
        }
    }

    /// Notes the state that the run has for a key; `None` if it removes the key.
    pub(crate) fn note(&mut self, key: &Slice, state: Option<&[u8]>) {
        if let Some(state) = state
            && state.len() >= self.state_bytes_min
            && key.len() <= STUB_KEY_BYTES_MAX
            && let Ok(size) = u32::try_from(state.len())
            && let Some(stub) = Object::stub_of(state)
        {
            let row = [&size.to_le_bytes(), &stub[..]].concat();
            self.changed.push((key.clone(), Some(row.into())));
            return;
        }
        // A stub that cannot be read is removed, too.
        if !matches!(self.tree.stub(key), Ok(None)) {
            self.changed.push((key.clone(), None));
        }
    }

    /// Writes the stubs. Must follow the summary and precede the index by time.
    pub(crate) fn write(mut self, sink: &mut Sink<'_>) -> Result<(), TreeError> {
        if self.changed.is_empty() || !self.tree.keeps_stubs() {
            return Ok(());
        }
        self.tree.has_stubs.store(true, Ordering::Release);
        sink.put(PAGE_HASH, &MARK_KEY, Some(&[][..]))?;
        self.changed.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        for (key, stub) in self.changed {
            sink.put(PAGE_HASH, &[&STUB_PREFIX[..], &key].concat(), stub)?;
        }
        Ok(())
    }
}

//! Reads a large collection that the new tree began with, part by part.

use std::sync::Arc;

use lsm_tree::Slice;
use tandem_merge::{Object, Origins, Pages, PartEnd};

use super::part::PartRange;
use crate::error::StoreError;
use crate::tree::{ReadScope, Tree};

/// [`Object::part`] counts an element as less than this many times its encoded size.
const SIZE_FACTOR: usize = 16;

/// A snapshot of a stored collection. It stays readable after the tree has replaced it.
pub(super) struct OldCollection {
    key: Vec<u8>,
    root: Slice,
    pages: Arc<Pages>,
}

impl OldCollection {
    pub(super) fn new(tree: &Tree, key: &[u8], root: Slice) -> Self {
        Self {
            key: key.to_vec(),
            root,
            pages: tree.snapshot_of_pages(),
        }
    }

    /// Returns all of it, with its leaves on disk. The tree must not have replaced it.
    pub(super) fn whole(&self, tree: &Tree) -> Result<Object, StoreError> {
        let loaded = ReadScope::run(|scope| tree.load(scope, &self.key, &self.root))?;
        Ok(loaded?)
    }

    /// Copies the first elements of a range, and returns where they end. No leaf stays in memory.
    pub(super) fn part(
        &self,
        range: PartRange<'_>,
        bytes_max: usize,
        origins: &Origins,
    ) -> Result<(Object, Option<PartEnd>), StoreError> {
        ReadScope::try_run(|_| {
            let object = Object::load(&self.key, &self.root, &self.pages)?;
            Ok(object.part(range, bytes_max, origins))
        })
    }

    /// Whether a range has exactly these contents.
    pub(super) fn matches(
        &self,
        range: PartRange<'_>,
        wanted: Option<&Object>,
        origins: &Origins,
    ) -> Result<bool, StoreError> {
        let wanted = wanted.map_or_default(state_of);
        let (part, end) = self.part(range, SIZE_FACTOR * wanted.len(), origins)?;
        Ok(end.as_ref() == range.1 && state_of(&part) == wanted)
    }
}

/// Returns the encoded state, which is empty for a void part.
fn state_of(part: &Object) -> Vec<u8> {
    let mut state = Vec::new();
    if !part.is_void() {
        part.encode(&mut state);
    }
    state
}

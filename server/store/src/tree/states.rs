//! Puts a collection that is stored as pages, but is not large, together into one state.

use std::borrow::Cow;

use tandem_merge::{Object, is_paged};

use super::scope::ReadScope;
use super::{Stored, Tree};

/// Encodes the objects of a tree that are not large, in a form that is valid outside of it.
#[derive(Clone, Copy)]
pub(crate) struct States<'t> {
    pub(crate) tree: &'t Tree,
    pub(crate) large_bytes: usize,
}

impl States<'_> {
    /// Returns the state in a row, unless its object is large or cannot be read.
    pub(crate) fn of_row(self, row: &Stored) -> Option<Cow<'_, [u8]>> {
        if !is_paged(row.state()) {
            return Some(row.state().into());
        }
        let loaded = ReadScope::run(|scope| self.tree.load(scope, row.key(), row.state()));
        self.of_object(&loaded.ok()?.ok()?).map(Cow::Owned)
    }

    pub(crate) fn of_object(self, object: &Object) -> Option<Vec<u8>> {
        if object.is_large(self.large_bytes) {
            return None;
        }
        let mut state = Vec::with_capacity(object.whole_bytes());
        ReadScope::run_unlocked(|_| object.encode(&mut state)).ok()?;
        Some(state)
    }
}

//! The patches that a transaction has written to one string (merge-model.md, rule 18).

use crate::patch::Name;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Encoded patches in the order of their names. No stored patch with a later name overlaps one of them, so they apply
/// on top of the stored string.
#[derive(Clone, Default)]
pub(crate) struct Patches {
    by_name: BTreeMap<Name, Vec<u8>>,
    /// The resulting string, once there are too many patches to apply them for each read.
    pub(super) text: Option<Vec<u8>>,
}

impl Patches {
    pub(super) fn len(&self) -> usize {
        self.by_name.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Name, &Vec<u8>)> {
        self.by_name.iter()
    }

    pub(super) fn last_name(&self) -> Option<&[u8]> {
        let (name, _) = self.by_name.last_key_value()?;
        Some(name)
    }

    /// Returns the name of the first patch that sorts after `name`.
    pub(super) fn next_name(&self, name: Name) -> Option<&[u8]> {
        let later = (Bound::Excluded(name), Bound::Unbounded);
        let (next, _) = self.by_name.range(later).next()?;
        Some(next)
    }

    /// Adds a patch. Returns the size of the one that it replaces.
    pub(super) fn insert(&mut self, name: Name, encoded: Vec<u8>) -> usize {
        let replaced = self.by_name.insert(name, encoded);
        replaced.map_or(0, |bytes| bytes.len())
    }

    /// Removes all patches. Returns their size.
    #[inline]
    pub(super) fn clear(&mut self) -> usize {
        if self.is_empty() {
            return 0;
        }
        std::mem::take(self).by_name.values().map(Vec::len).sum()
    }
}

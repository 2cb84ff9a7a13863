//! Key counts of a database, for memory and tree together.

use crate::hash::SliceId;
use std::collections::BTreeMap;
use tandem_merge::{NEVER, Object, Summary};

/// Numbers of keys, and of keys with an expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    /// Keys with content, expired ones included.
    pub keys: i64,
    /// Keys with content that have an expiry or expiring fields.
    pub expires: i64,
}

impl Counts {
    /// Returns the counts of one object. Unlike [`Object::summary`], this never reads a page.
    #[inline]
    pub fn of(object: &Object) -> Self {
        let has_content = object.has_content();
        let expires = !matches!(object.deadline(), 0 | NEVER) || object.has_field_expiry();
        Self {
            keys: i64::from(has_content),
            expires: i64::from(has_content && expires),
        }
    }
}

/// Facts about a tree that are known without reading it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TreeContents {
    pub(crate) counts: Counts,
    /// Whether the tree may hold counters.
    pub(crate) has_counters: bool,
}

/// The changes that runs have counted, but that the tree does not have, because the runs have failed or not ended.
#[derive(Debug, Clone, Default)]
pub(crate) struct CountsAhead {
    slices: BTreeMap<SliceId, SliceChange>,
}

#[derive(Debug, Clone, Copy, Default)]
struct SliceChange {
    counts: Counts,
    /// Whether the current run leaves the slice out.
    is_skipped: bool,
}

impl CountsAhead {
    /// Notes that the current run writes a slice, and has counted this further change in it.
    pub(crate) fn take(&mut self, id: SliceId, change: Counts) {
        if change != Counts::default() {
            self.slices.entry(id).or_default().counts += change;
        }
        self.slices.entry(id).and_modify(|it| it.is_skipped = false);
    }

    /// Notes that the current run leaves a slice out.
    pub(crate) fn skip(&mut self, id: SliceId) {
        self.slices.entry(id).and_modify(|it| it.is_skipped = true);
    }

    /// Returns the counts that the tree has after the current run, given all that was counted.
    pub(crate) fn stored(&self, mut counts: Counts) -> Counts {
        for change in self.slices.values().filter(|it| it.is_skipped) {
            counts -= change.counts;
        }
        counts
    }

    /// Forgets the slices of the current run, once it is in the tree.
    pub(crate) fn forget_written(&mut self) {
        self.slices.retain(|_, change| change.is_skipped);
    }
}

impl From<Summary> for Counts {
    #[inline]
    fn from(summary: Summary) -> Self {
        Self {
            keys: i64::from(summary.has_content),
            expires: i64::from(summary.has_content && summary.expires),
        }
    }
}

impl std::ops::AddAssign for Counts {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        self.keys += other.keys;
        self.expires += other.expires;
    }
}

impl std::ops::SubAssign for Counts {
    #[inline]
    fn sub_assign(&mut self, other: Self) {
        self.keys -= other.keys;
        self.expires -= other.expires;
    }
}

//! The changes that a server has reported.

use std::collections::BTreeSet;

use crate::exchange::Bytes;

/// Result of a poll.
#[derive(Default)]
pub(super) struct Changes {
    /// Keys that clients have written.
    pub(super) written: BTreeSet<Bytes>,
    /// Keys that have expired, or whose fields have.
    pub(super) expired: BTreeSet<Bytes>,
    /// Keys that were written or have expired.
    pub(super) touched: BTreeSet<Bytes>,
    /// Reason why any other key may have changed too.
    pub(super) gap: Option<&'static str>,
    /// Like `gap`, for a reason that is likely to recur. Comparing all keys is then of no use until the writes stop.
    pub(super) unnamed: Option<&'static str>,
    /// Whether the source has more changes to report.
    pub(super) is_behind: bool,
}

impl Changes {
    pub(super) fn append(&mut self, mut other: Self) {
        self.written.append(&mut other.written);
        self.expired.append(&mut other.expired);
        self.touched.append(&mut other.touched);
        self.gap = self.gap.or(other.gap);
        self.unnamed = self.unnamed.or(other.unnamed);
        self.is_behind |= other.is_behind;
    }

    pub(super) fn key_count(&self) -> usize {
        self.written.len() + self.expired.len() + self.touched.len()
    }

    /// Returns all keys, whatever has happened to them.
    pub(super) fn into_keys(mut self) -> BTreeSet<Bytes> {
        self.written.append(&mut self.expired);
        self.written.append(&mut self.touched);
        self.written
    }
}

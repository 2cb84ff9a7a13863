//! Switches that leave out one rule of quorum mode, so that tests can show that they would notice.

/// A rule that tests can leave out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// Replies wait for the commit point.
    Commit,
    /// Replies wait for the leader's lease.
    Lease,
    /// A promotion waits for enough voters.
    Seal,
    /// Records that the new leader lacks are discarded, not merged.
    Discard,
}

//! Switches that leave out one rule of quorum mode or of moves, so that tests can show that they would notice.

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
    /// A leader that steps down waits for a majority to have its last writes.
    StepDown,
    /// An instance that has the mark `Leave` refuses writes, whatever its map says.
    Leave,
    /// A master writes `Closed` only once no instance that could replace it can lack `Leave`.
    Agree,
    /// The new shard waits for `Closed` of every master.
    Closed,
    /// A move is complete only once all instances of the new shard have the partition on disk.
    Complete,
    /// A shard reports its first map only once that is committed.
    FirstMap,
    /// In Async mode, the mark `Intent` of a quorum counts as `Leave`.
    Intent,
}

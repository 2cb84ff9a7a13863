//! Switches that leave out one rule of quorum mode or of moves, so that tests can show that they would notice.

/// A rule that tests can leave out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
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
    /// A candidate needs the promises of more than half of the voters.
    Majority,
    /// A candidate counts by the latest charter in its ballots, not by its own.
    LatestCharter,
    /// A change of the voters passes through a charter with both sets.
    Joint,
    /// The next charter waits until majorities have stored the last one.
    Settle,
    /// A leader stamps charters with its own term.
    Restamp,
    /// The next charter waits until majorities have the records from before the last one.
    Inherit,
    /// A group enters and leaves a binding mode through a transitional charter.
    Transition,
    /// A voter stands only if a majority would vote for it.
    PreVote,
    /// A voter that hears its leader would vote for no other.
    Hearing,
    /// A leader that is unfit, or has no majority, does not count as heard.
    Fitness,
    /// While elections are paused, only the last leader stands.
    Pause,
    /// A leader stands again if a voter has promised a later term to a loser.
    StandAgain,
    /// A voter whose volume was restored becomes doubtful.
    Restored,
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

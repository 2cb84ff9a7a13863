//! Deliberate bugs in the simulated shell, which show that the checkers find them.

use tandem_link::Rule;

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sabotage {
    /// No bug.
    None,
    /// A write is acknowledged before its record is written.
    AnswerBeforeWritten,
    /// A write that needs durability is acknowledged before the fsync.
    AnswerBeforeDurable,
    /// The disk reports syncs that it has not done.
    SyncThatLies,
    /// A restarted writer reuses its origin.
    SameOrigin,
    /// A source keeps its view of a receiver across the receiver's restart.
    ViewOutlivesRun,
    /// A source ignores which records came from the receiver.
    BlindView,
    /// A source always chooses a partial resync, and assumes that the receiver has the purged records.
    AlwaysPartial,
    /// Links occasionally drop a record.
    LostRecords,
    /// Instances have no `rw-port`, so that a move of `-rw` only changes the Service.
    NoRwPort,
    /// An instance runs requests that may have waited while it was unreachable.
    NoDoubt,
    /// Quorum mode, elections or the moves of partitions lack one of their rules.
    Without(Rule),
}

impl Sabotage {
    /// Leaves out the rule with this name.
    pub(crate) fn without(name: &str) -> Self {
        let rules = [
            Rule::Commit,
            Rule::Lease,
            Rule::Seal,
            Rule::Discard,
            Rule::StepDown,
            Rule::Leave,
            Rule::Agree,
            Rule::Closed,
            Rule::Complete,
            Rule::FirstMap,
            Rule::Intent,
            Rule::Majority,
            Rule::LatestCharter,
            Rule::Joint,
            Rule::Settle,
            Rule::Restamp,
            Rule::Inherit,
            Rule::Transition,
            Rule::PreVote,
            Rule::Hearing,
            Rule::Fitness,
            Rule::Pause,
            Rule::StandAgain,
            Rule::Restored,
        ];
        let rule = rules.into_iter().find(|it| format!("{it:?}") == name);
        Self::Without(rule.expect("the rule exists"))
    }
}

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

impl Rule {
    /// Returns the rule that `TANDEM_WITHOUT_RULE` names. Only builds for tests read that variable.
    pub(super) fn omitted_by_environment() -> Option<Self> {
        if !cfg!(feature = "testing") {
            return None;
        }
        match std::env::var("TANDEM_WITHOUT_RULE").ok()?.as_str() {
            "commit" => Some(Self::Commit),
            "lease" => Some(Self::Lease),
            "seal" => Some(Self::Seal),
            "discard" => Some(Self::Discard),
            _ => None,
        }
    }
}

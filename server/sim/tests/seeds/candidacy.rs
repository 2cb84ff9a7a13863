//! The state of a promotion in quorum mode.

use crate::call::{CallId, Nomination};
use tandem_link::quorum::Campaign;
use tandem_proto::status::quorum::{Ballot, Term};

/// What a candidate waits for.
#[derive(Debug)]
pub(crate) enum Phase {
    /// The ballot of a primary that still runs.
    First,
    /// The end of its own writes, since this time.
    SteppingDown(u64),
    /// Enough ballots.
    Counting(Campaign<usize>),
    /// The records of these voters, until this time.
    Collecting(Campaign<usize>, Vec<(usize, Ballot)>, u64),
    /// The end of the leases, at this uptime.
    Leases(u64),
    /// The command that has asked for the promotion, which takes this result.
    Done(Result<(), String>),
}

/// A promotion. An instance runs one at a time.
#[derive(Debug)]
pub(crate) struct Candidacy {
    pub(crate) nomination: Nomination,
    /// Time at which its command began; `None` if the instance resumes by itself.
    pub(crate) ordered_ms: Option<u64>,
    pub(crate) term: Term,
    /// The voters that have not answered yet.
    pub(crate) asked: Vec<(usize, CallId)>,
    /// The ballots that are not counted yet.
    pub(crate) ballots: Vec<(usize, Ballot)>,
    /// The refusal of a voter that has promised a later term.
    pub(crate) superseded: Option<String>,
}

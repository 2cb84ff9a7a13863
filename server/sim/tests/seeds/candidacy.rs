//! A promotion in quorum mode, as far as the simulator has carried out its actions.

use crate::call::{CallId, Nomination};
use tandem_link::quorum::{Action, Answer, Candidacy};
use tandem_link::role::PromotionError;

/// The reason why an instance stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Motive {
    /// A command that began at this time.
    Command(u64),
    /// It has restarted without a binding charter.
    Resumption,
    Election,
}

#[derive(Debug)]
pub(crate) struct Promotion {
    pub(crate) nomination: Nomination,
    pub(crate) motive: Motive,
    pub(crate) candidacy: Candidacy<usize>,
    /// The action in progress, and when it began.
    pub(crate) action: Action<usize>,
    pub(crate) since_ms: u64,
    /// The voters that have not answered yet.
    pub(crate) asked: Vec<(usize, CallId)>,
    /// The answers that the candidacy has not got yet.
    pub(crate) answers: Vec<(usize, Answer)>,
    /// The result, until the command takes it.
    pub(crate) done: Option<Result<(), PromotionError>>,
}

//! A promotion in quorum mode, as far as the simulator has carried out its actions.

use crate::call::{CallId, Nomination};
use tandem_link::quorum::{Action, Answer, Candidacy};
use tandem_link::role::PromotionError;

#[derive(Debug)]
pub(crate) struct Promotion {
    pub(crate) nomination: Nomination,
    /// Time at which its command began; `None` if the instance resumes by itself.
    pub(crate) ordered_ms: Option<u64>,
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

//! Admission of the commands of a transaction.

use super::caller::Caller;
use super::checks::check_imported;
use crate::commands::context::Context;
use crate::commands::step::{Request, Step};
use crate::state::session::{Login, Session};
use std::fmt::Display;
use tandem_proto::command::{Flags, Named, Rules};
use tandem_proto::{Code, Refusal};

/// Whether a command that the client could run by itself may also be queued.
pub(crate) fn may_queue(session: &Session, named: Named) -> bool {
    let flags = named.spec.flags;
    // A transaction would let a user guess passwords without any delay.
    let guesses = session.user.login == Login::Restricted && flags.contains(Flags::NO_AUTH);
    // Users and the role are changed before the watched keys are checked.
    let is_conditional = !session.watched.is_empty()
        && (named.has_rule(Rules::CHANGES_USERS) || named.has_rule(Rules::CHANGES_ROLE));
    !(flags.contains(Flags::NO_MULTI) || guesses || is_conditional)
}

/// The reply to an `EXEC` that has had no effect.
pub(crate) struct Discarded(pub(crate) Refusal);

impl Discarded {
    #[cold]
    pub(crate) fn because_of(reason: impl Display) -> Self {
        let text = format!("Transaction discarded because of: {reason}");
        Self(Refusal::new(Code::ExecAbort, text))
    }
}

impl From<Refusal> for Discarded {
    fn from(refusal: Refusal) -> Self {
        Self::because_of(refusal)
    }
}

/// An `EXEC`. Its commands were admitted when they were queued, but the role and the permissions may have changed since.
pub(crate) struct Exec {
    changes_role: bool,
}

impl Exec {
    pub(crate) fn of(steps: &[Step<'_>]) -> Self {
        let changes_role = steps
            .iter()
            .any(|step| step.spec.rules.contains(Rules::CHANGES_ROLE));
        Self { changes_role }
    }
}

impl Caller for Exec {
    type Denial = Discarded;

    fn name_in_acl_log(_session: &Session) -> &'static str {
        "multi"
    }

    fn check_situation(
        &mut self,
        context: &mut Context<'_>,
        request: Request<'_>,
    ) -> Result<(), Discarded> {
        let spec = request.spec();
        // The role change would take effect first, regardless of its position in the queue.
        if self.changes_role && (spec.is_write() || spec.runs_script()) {
            let reason = "a change of the role beside writes or scripts; send it by itself";
            return Err(Discarded::because_of(reason));
        }
        Ok(check_imported(context.server, request)?)
    }

    fn check_role(&self, context: &Context<'_>) -> Result<(), Discarded> {
        context.server.accepts_writes().map_err(Discarded::from)
    }
}

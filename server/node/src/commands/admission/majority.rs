//! Delays or refuses the commands that need a majority, in quorum mode.

use super::denial::Denial;
use crate::auth::login::{CHANGE_PERIOD, awaits_change};
use crate::commands::context::Context;
use crate::state::server::Server;
use crate::state::session::Session;
use tandem_instance::identity::StoredRole;
use tandem_instance::patience::{Patience, Stake};
use tandem_link::quorum::Gate;
use tandem_proto::command::{CommandSpec, Flags, Mode, Rules};
use tandem_proto::{Code, Refusal};

const UNCONFIRMED_DATA: Refusal = Refusal::fixed(
    Code::MasterDown,
    "this instance has writes that no primary has confirmed; try again, or read from the primary",
);
const UNCONFIRMED_USERS: Refusal = Refusal::fixed(
    Code::MasterDown,
    "no majority of the group has confirmed a change of users; try again",
);
const MAYBE_REPLACED: Refusal = Refusal::fixed(
    Code::MasterDown,
    "no majority of the group answers, so this primary may have been replaced; try again",
);
const NOT_RUN: Refusal = Refusal::fixed(
    Code::NoReplicas,
    "no majority of the group answers, so the command was not run; try again",
);

/// Decides about a command that shows data, at a gate that is not open.
#[cold]
pub(super) fn check_gate(context: &mut Context<'_>, spec: &CommandSpec) -> Result<(), Denial> {
    let instance = &context.server.instance;
    let quorum = &context.turn.quorum;
    // Only late replies have closed the gate, and a read does not wait for those of other keys.
    if spec.mode == Mode::Data
        && spec.flags.contains(Flags::READONLY)
        && instance.gate() == Gate::Open
    {
        return Ok(());
    }
    if let Err(refusal) = context.server.check_room_for_role() {
        return Err(Denial::aborting(spec, refusal));
    }
    let is_urgent = spec.rules.contains(Rules::URGENT) && instance.gate() == Gate::Shut;
    if quorum.gate == Gate::Waiting && !is_urgent {
        let awaited = &mut context.session.awaited;
        awaited.majority_since_ms.get_or_insert(quorum.uptime_ms);
        return Err(Denial::Postponed);
    }
    let refusal = match instance.meta().role {
        StoredRole::Writer if spec.flags.contains(Flags::READONLY) => MAYBE_REPLACED,
        StoredRole::Writer => NOT_RUN,
        // A write on a replica gets its usual error, from the check of the role.
        _ if spec.is_write() => return Ok(()),
        _ => UNCONFIRMED_DATA,
    };
    Err(Denial::aborting(spec, refusal))
}

/// Delays a command until a majority has a change of users, or the client has waited for too long.
#[cold]
pub(super) fn check_users(context: &mut Context<'_>, args: &[&[u8]]) -> Result<(), Denial> {
    if !awaits_users(context.server, context.session, args) {
        return Ok(());
    }
    let quorum = &context.turn.quorum;
    let awaited = &mut context.session.awaited;
    let since_ms = *awaited.majority_since_ms.get_or_insert(quorum.uptime_ms);
    if !quorum.is_overdue(since_ms, Stake::Nothing) {
        Err(Denial::Delayed(CHANGE_PERIOD))
    } else if quorum.patience == Patience::Long {
        Err(Denial::Dismissed)
    } else {
        Err(Denial::Disconnected(UNCONFIRMED_USERS))
    }
}

/// Whether a command has to wait until a majority has a change of users: a login that depends on it, or any command of
/// the client that has made it.
fn awaits_users(server: &Server, session: &mut Session, args: &[&[u8]]) -> bool {
    let users = &server.frontend.users;
    if let Some(lsn) = session.awaited.user_change {
        if users.has_change_up_to(lsn) {
            return true;
        }
        session.awaited.user_change = None;
        session.review(server);
    }
    session.transaction.is_none() && awaits_change(users, &server.instance, args)
}

//! Decides whether a command runs, from its row in the command table and the state of the server.
//!
//! Every command passes the stages of [`admit`]. Its [`Caller`] supplies the checks that differ, because clients depend
//! on the order and the wording of Redis, which are not the same inside a script.
//!
//! ```text
//! stage         Client                          Exec              Script
//! request       arity, rates, BUSY, key size    -                 arity, allowed in scripts
//! permissions   ACL                             ACL               ACL
//! situation     subscriptions, slot, pauses,    change of role    BLOCK, stale data, slot,
//!               majority, old writes                              read-only script
//! write         role, room, duplication         role              role, room
//! conclusion    stale data                      -                 key size
//! ```
//!
//! A command of a transaction comes from [`Client`] when it is queued, and from [`Exec`] when it runs.

mod caller;
mod checks;
mod client;
mod denial;
mod majority;
mod pause;
mod script;
mod stale_writes;
mod throttling;
mod transaction;

pub(super) use client::Client;
pub(super) use denial::Denial;
pub(super) use script::{Script, ScriptDenial, UNKNOWN_IN_SCRIPT, check_declared};
pub(super) use transaction::{Discarded, Exec, may_queue};

use super::context::Context;
use super::step::Request;
use crate::state::session::Login;
use caller::Caller;
use tandem_proto::command::Flags;

/// Admits a command. In a shard, this also selects its partition.
#[inline]
pub(super) fn admit<C: Caller>(
    context: &mut Context<'_>,
    caller: &mut C,
    request: Request<'_>,
) -> Result<(), C::Denial> {
    let server = context.server;
    let spec = request.spec();
    caller.check_request(context, request)?;
    if context.session.user.login != Login::Unrestricted {
        check_permissions::<C>(context, request)?;
    }
    caller.check_situation(context, request)?;
    if spec.is_write() {
        caller.check_role(context)?;
        if let Some(refusal) = caller.lack_of_room(server)
            && spec.flags.contains(Flags::DENYOOM)
        {
            return Err(refusal.clone().into());
        }
        caller.begin_write(context, spec)?;
        context.session.mark_writer(server);
    }
    caller.conclude(context, request)
}

#[inline(never)]
fn check_permissions<C: Caller>(
    context: &Context<'_>,
    request: Request<'_>,
) -> Result<(), C::Denial> {
    let session = &*context.session;
    let logged_as = C::name_in_acl_log(session);
    session
        .authorize(context.server, request.named, request.args, logged_as)
        .map_err(|refusal| C::unauthorized(request.spec(), refusal))
}

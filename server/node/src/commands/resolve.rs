//! Finds the stored database in which a command runs, or the node to which its client is sent.
//!
//! ```text
//! without shards   number of SELECT ─ numbering, which SWAPDB changes ─▶ stored database
//! in a shard       keys ─▶ slot ─▶ partition ─┬─ served here ──────────▶ stored database
//!                                             ├─ about to arrive ──────▶ wait
//!                                             └─ elsewhere ────────────▶ MOVED
//! ```
//!
//! Handlers get the stored number with their step, and need not know how it was found.

mod databases;
mod limits;
mod slots;

pub(super) use databases::{
    OUT_OF_RANGE, Transfer, all_opened, database, existing, flushed_by, open_parts, select,
    stored_of_numbers,
};
pub(super) use limits::{NO_MAP, check_flush};
pub(super) use slots::{Detour, refuse_or_redirect};

use super::context::Context;
use super::cut_over;
use super::step::Request;
use crate::state::server::Server;
use tandem_proto::command::Rules;
use tandem_proto::{Refusal, StoredDatabase};

/// Makes sure that a client's command belongs here. It then runs in the database of the session.
#[inline]
pub(super) fn route(context: &mut Context<'_>, request: Request<'_>) -> Result<(), Detour> {
    let server = context.server;
    if server.instance.shards.is_enabled() {
        slots::route(context, request)?;
    } else if server.instance.succession.is_complete()
        && let Some(redirection) = redirect_to_successor(server, request)
    {
        return Err(redirection.into());
    }
    Ok(())
}

/// Returns the stored database for a command of a script that has selected the stored database `selected`.
#[inline]
pub(super) fn route_in_script(
    context: &mut Context<'_>,
    request: Request<'_>,
    selected: StoredDatabase,
) -> Result<StoredDatabase, Refusal> {
    if !context.server.instance.shards.is_enabled() {
        return Ok(selected);
    }
    slots::route_in_script(context.server, context.session, request)?;
    Ok(context.session.database)
}

/// Whether the database of the current command is still unknown. In a shard, a script that declares no key gets the
/// partition of the first key that it uses.
pub(super) fn is_undecided(context: &Context<'_>) -> bool {
    context.server.instance.shards.is_enabled() && context.session.route.hash_slot.is_none()
}

/// Returns the error that sends a command to the cluster that has taken over, unless it concerns only this instance.
#[cold]
fn redirect_to_successor(server: &Server, request: Request<'_>) -> Option<Refusal> {
    let named = request.named;
    let is_for_cluster =
        named.is_write() || named.spec.runs_script() || named.has_rule(Rules::FOLLOWS_KEYS);
    match slots::slots_in(request).next() {
        Some(slot) => cut_over::moved(server, slot),
        None if is_for_cluster => cut_over::moved(server, 0),
        None => None,
    }
}

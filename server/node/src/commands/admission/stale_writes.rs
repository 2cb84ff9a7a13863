//! Decides whether to run a write that may have been queued while this instance was unreachable.

use super::denial::Denial;
use super::pause::has_to_wait;
use crate::commands::context::Context;
use crate::commands::step::Request;
use crate::state::pause::Paused;
use crate::state::turn::Turn;
use tandem_instance::base::machine::uptime_ms;
use tandem_link::tenure::WriteVerdict;
use tandem_proto::{Code, Refusal};

/// Reply to a write that is discarded.
const DISCARDED: Refusal = Refusal::fixed(
    Code::TryAgain,
    "the write was not run, because it may have waited while this instance was unreachable; \
    connect again and repeat it",
);

/// Whether a turn has taken so long that this instance may have been replaced meanwhile.
#[inline]
pub(super) fn has_stalled(turn: &Turn) -> bool {
    turn.timing.clock > turn.stalls_at
}

/// Decides about a command whose connection is in doubt, or whose turn has stalled.
#[cold]
pub(super) fn check(context: &mut Context<'_>, request: Request<'_>) -> Result<(), Denial> {
    let instance = &context.server.instance;
    if !instance.is_writable() || !has_to_wait(context, Paused::Writes, request) {
        return Ok(());
    }
    let session = &mut *context.session;
    let doubt = match session.writer.doubt {
        Some(doubt) if !has_stalled(context.turn) => doubt,
        // The next turn notices the stall, and learns which clients have left.
        _ => return Err(Denial::Postponed),
    };
    let has_left = session.writer.has_left;
    match instance.tenure.judge(doubt, has_left, uptime_ms()) {
        // The check has found another holder. The worker closes the connection.
        WriteVerdict::Run if session.route.is_rw && !instance.routing.is_open() => {
            Err(Denial::Postponed)
        }
        WriteVerdict::Run => {
            session.writer.doubt = None;
            Ok(())
        }
        WriteVerdict::Wait => Err(Denial::Postponed),
        WriteVerdict::Discard => {
            tracing::warn!(
                client = session.id,
                has_left,
                "write discarded: it may have waited while this instance was unreachable"
            );
            if instance.closes_silently() {
                Err(Denial::Dismissed)
            } else {
                Err(Denial::Disconnected(DISCARDED))
            }
        }
    }
}

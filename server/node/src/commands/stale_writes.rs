//! Decides whether to run a write that may have been queued while this instance was unreachable.

use super::pause::has_to_wait;
use crate::base::machine::uptime_ms;
use crate::state::pause::Paused;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use tandem_link::tenure::WriteVerdict;
use tandem_proto::command::CommandSpec;

/// Reply to a write that is discarded.
pub(super) const DISCARDED: &str = "TRYAGAIN the write was not run, because it may have waited while this instance was unreachable; \
    connect again and repeat it";

/// Returns the verdict on a command whose connection is in doubt, or whose turn has stalled.
#[cold]
pub(super) fn judge(
    server: &Server,
    session: &mut Session,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    turn: &mut Turn,
) -> WriteVerdict {
    let instance = &server.instance;
    if !instance.is_writable() || !has_to_wait(server, session, Paused::Writes, spec, args, turn) {
        return WriteVerdict::Run;
    }
    // The next turn notices the stall, and learns which clients have left.
    let Some(doubt) = session
        .writer
        .doubt
        .filter(|_| turn.timing.clock <= turn.stalls_at)
    else {
        return WriteVerdict::Wait;
    };
    match instance
        .tenure
        .judge(doubt, session.writer.has_left, uptime_ms())
    {
        // The check has found another holder. The worker closes the connection.
        WriteVerdict::Run if session.route.is_rw && !instance.routing.is_open() => {
            WriteVerdict::Wait
        }
        WriteVerdict::Run => {
            session.writer.doubt = None;
            WriteVerdict::Run
        }
        WriteVerdict::Wait => WriteVerdict::Wait,
        WriteVerdict::Discard => {
            tracing::warn!(
                client = session.id,
                has_left = session.writer.has_left,
                "write discarded: it may have waited while this instance was unreachable"
            );
            WriteVerdict::Discard
        }
    }
}

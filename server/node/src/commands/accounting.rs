//! Statistics of commands: count, duration, slow log.

use crate::notify::monitor;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use crate::stats::latency::LatencyEvent;
use std::time::Duration;
use tandem_proto::command::{CommandId, Flags, Named};

/// Lowest slow log threshold at which quick commands are still timed in batches.
const QUICK_MAX: Duration = Duration::from_millis(1);

/// Counts a command, and records it for `SLOWLOG` and `LATENCY` if it was slow.
#[inline]
pub(super) fn ran(
    server: &Server,
    session: &Session,
    named: Named,
    args: &[&[u8]],
    turn: &mut Turn,
) {
    if server.monitors.is_active() && monitor::is_shown(named.spec) {
        let monitors = &server.monitors;
        monitors.show(session.database, session.peer, args);
    }
    if turn.is_quick && turn.slow >= QUICK_MAX {
        turn.ran_quickly(named.number());
        return;
    }
    let took = turn.measure(Some(named.number()));
    let event = if named.spec.flags.contains(Flags::FAST) {
        LatencyEvent::FastCommand
    } else {
        LatencyEvent::Command
    };
    server.latency.note(event, took);
    // The commands of a transaction are logged, not `EXEC`.
    if took >= turn.slow && named.spec.id != CommandId::Exec {
        let slowlog = &server.slowlog;
        slowlog.note(took, args, session.peer, &session.name);
    }
}

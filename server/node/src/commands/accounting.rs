//! Statistics of commands: count, duration, logs, hot keys.

use super::context::Context;
use super::step::Request;
use crate::notify::monitor;
use crate::stats::command_log::request_bytes;
use crate::stats::latency::LatencyEvent;
use std::time::Duration;
use tandem_proto::command::{CommandId, Flags};

/// Lowest slow log threshold at which quick commands are still timed in batches.
const QUICK_MAX: Duration = Duration::from_millis(1);

/// Counts a command, and records it for `COMMANDLOG`, `HOTKEYS` and `LATENCY`.
#[inline]
pub(super) fn ran(context: &mut Context<'_>, request: Request<'_>, reply_bytes: usize) {
    let server = context.server;
    let session = &*context.session;
    let turn = &mut *context.turn;
    let Request { named, args } = request;
    if server.monitors.is_active() && monitor::is_shown(named.spec) {
        let monitors = &server.monitors;
        monitors.show(session.selected(), session.peer, args);
    }
    let logs = &server.command_logs;
    let sender = (session.peer, &session.name[..]);
    // The commands of a transaction are logged, not `EXEC`.
    let is_logged = named.spec.id != CommandId::Exec;
    if is_logged {
        logs.note_request(args, sender);
        logs.large_reply.note(reply_bytes as u64, args, sender);
    }
    let hotkeys = &server.stats.hotkeys;
    let is_by_key = hotkeys.is_active();
    if turn.timing.is_quick && turn.limits.slow >= QUICK_MAX && !is_by_key {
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
    if took >= turn.limits.slow && is_logged {
        logs.slow.note(took.as_micros() as u64, args, sender);
    }
    if is_by_key {
        let bytes = request_bytes(args) + reply_bytes as u64;
        hotkeys.note(named.spec.keys_in(args), took, bytes, &mut turn.random);
    }
}

//! The start and end of a turn, on I/O threads and on the script thread.

use super::server::Server;
use super::turn::Turn;
use std::time::{Duration, Instant};
use tandem_instance::base::machine::uptime_ms;

/// Reads the time that the next commands see.
#[inline]
pub(crate) fn read_clocks(server: &Server, turn: &mut Turn) {
    let present = server.instance.clock.present();
    (turn.now, turn.wall_ms) = (present.now, present.wall_ms);
}

/// Reads the clocks and the settings for a turn.
pub(crate) fn begin_turn(server: &Server, turn: &mut Turn) {
    read_clocks(server, turn);
    turn.concurrency = server.instance.concurrency();
    turn.writer_tag = server.instance.writer_tag();
    turn.timing.clock = Instant::now();
    turn.timing.long_reads = Duration::ZERO;
    // Read before anything that depends on the role, so that a later change voids the replies of the turn.
    turn.quorum.generation = server.instance.quorum.generation();
    turn.quorum.gate = server.instance.gate();
    if server.instance.quorum.is_member() {
        turn.quorum.uptime_ms = uptime_ms();
        turn.quorum.patience = server.instance.patience();
        turn.quorum.replacement = server.instance.replacement(turn.quorum.uptime_ms);
    }
    turn.limits.slow = server.command_logs.slow_limit();
    server.stats.commands.renew(&mut turn.timing.counts);
    (turn.limits.output, turn.limits.pubsub_output) = server.output_limits();
    turn.style = server.style();
    turn.limits.request_bytes_max = server.request_bytes_max();
}

/// Flushes the logs once for all writes of the turn, then answers the blocked clients that these writes served.
pub(crate) fn write_logs(server: &Server, turn: &mut Turn) {
    let has_written = !turn.touched.is_empty();
    for (number, lsn) in turn.touched.drain(..) {
        let Some(database) = server.instance.store.get(number) else {
            continue;
        };
        if let Err(error) = database.begin_flush(lsn) {
            tracing::warn!(error = &error as &dyn std::error::Error, "log not written");
        }
    }
    if has_written {
        turn.allowance.charge(&server.instance.pressure);
        server.instance.announce_log();
    }
    for answer in turn.answers.drain(..) {
        answer.log(&server.command_logs);
        answer.send();
    }
}

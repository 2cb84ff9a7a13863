//! Applies the rate limits to a command. A delayed command is checked a second time when it is retried.

use super::pause;
use crate::base::machine::uptime_ms;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use std::time::Duration;
use tandem_proto::command::{CommandId, CommandSpec, Flags};

const REJECTED: &str =
    "TRYAGAIN the limit of write-throttling or read-throttling is reached; send fewer commands";

/// Returns the time that the command has to wait, if any, or the error that rejects it.
#[cold]
pub(super) fn check(
    server: &Server,
    session: &mut Session,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    turn: &mut Turn,
) -> Result<Option<Duration>, &'static str> {
    if let Some(served) = session.activity.penalty.take() {
        return if served.is_rejected {
            Err(REJECTED)
        } else {
            Ok(None)
        };
    }
    let is_script = matches!(
        spec.id,
        CommandId::Eval | CommandId::EvalSha | CommandId::FCall
    );
    let (limits, second) = (&server.rate_limits, uptime_ms() / 1000);
    if spec.is_write() || (is_script && pause::writes(server, spec, args, turn)) {
        session.activity.penalty =
            limits.count_write(args.iter().map(|word| word.len() as u64).sum(), second);
    } else if is_script || spec.flags.contains(Flags::READONLY) {
        session.activity.penalty = limits.count_read(second);
    }
    Ok(session.activity.penalty.map(|one| one.wait))
}

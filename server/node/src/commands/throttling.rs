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
    let (limits, second) = (&server.rate_limits, uptime_ms() / 1000);
    if may_write(server, spec, args, turn) {
        session.activity.penalty =
            limits.count_write(args.iter().map(|word| word.len() as u64).sum(), second);
    } else if is_script(spec) || spec.flags.contains(Flags::READONLY) {
        session.activity.penalty = limits.count_read(second);
    }
    Ok(session.activity.penalty.map(|one| one.wait))
}

/// Whether a command waits while writers are throttled. A write that will be refused gets its error at once.
#[cold]
pub(super) fn needs_allowance(
    server: &Server,
    session: &Session,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    turn: &mut Turn,
) -> bool {
    let instance = &server.instance;
    let lacks_space = instance.is_short_of_space() && spec.flags.contains(Flags::DENYOOM);
    if lacks_space || !instance.is_writable() || server.scripts.is_busy() {
        return false;
    }
    match &session.transaction {
        None => may_write(server, spec, args, turn),
        Some(transaction) if spec.id == CommandId::Exec => {
            let words = transaction.queue.words();
            let mut commands = transaction.queue.commands(&words);
            commands.any(|(spec, args)| may_write(server, spec, args, turn))
        }
        Some(_) => false,
    }
}

fn may_write(server: &Server, spec: &'static CommandSpec, args: &[&[u8]], turn: &mut Turn) -> bool {
    spec.is_write() || (is_script(spec) && pause::writes(server, spec, args, turn))
}

fn is_script(spec: &CommandSpec) -> bool {
    matches!(
        spec.id,
        CommandId::Eval | CommandId::EvalSha | CommandId::FCall
    )
}

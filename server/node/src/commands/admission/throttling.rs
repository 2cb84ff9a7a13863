//! Applies the rate limits to a command. A delayed command is checked a second time when it is retried.

use super::denial::Denial;
use super::pause::{is_writing_script, runs_any};
use crate::commands::context::Context;
use crate::commands::step::Request;
use crate::state::removals::RemovalRoom;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use tandem_instance::base::machine::uptime_ms;
use tandem_proto::command::Flags;
use tandem_proto::{Code, Refusal};

const REJECTED: Refusal = Refusal::fixed(
    Code::TryAgain,
    "the limit of write-throttling or read-throttling is reached; send fewer commands",
);

const TOO_LARGE: Refusal = Refusal::fixed(
    Code::Misconf,
    "the volume is too full to log a command of this size; remove fewer keys at a time",
);

/// Number of words up to which a removal fits into the log of a full volume.
const FEW_WORDS: usize = 4;

/// Applies the write rate that the store can sustain, and then the configured limits.
#[inline]
pub(super) fn check(context: &mut Context<'_>, request: Request<'_>) -> Result<(), Denial> {
    let server = context.server;
    let session = &*context.session;
    // The second run of a command was counted with the first.
    let is_counted = session.is_continued() || session.awaited.detached.is_some();
    if !session.user.login.is_valid() || is_counted {
        return Ok(());
    }
    if !context.turn.allowance.admits(&server.instance.pressure)
        && needs_allowance(context, request)
    {
        return Err(Denial::Throttled);
    }
    let may_be_large = request.args.len() > FEW_WORDS || context.session.transaction.is_some();
    if may_be_large && server.instance.is_short_of_space() {
        check_room(server, context.session, request)?;
    }
    if server.rate_limits.is_active() || context.session.activity.penalty.is_some() {
        check_limits(context, request)?;
    }
    Ok(())
}

/// Refuses a removal, or a transaction of them, whose record would leave no room to free the volume.
#[cold]
fn check_room(server: &Server, session: &Session, request: Request<'_>) -> Result<(), Denial> {
    let mut bytes = 0;
    runs_any(session, request, |one| {
        let spec = one.spec();
        if spec.is_write() && !spec.flags.contains(Flags::DENYOOM) {
            bytes += one.args.iter().map(|word| word.len() as u64).sum::<u64>();
        }
        false
    });
    match RemovalRoom::measure(&server.instance) {
        Some(room) if bytes > room.for_command() => Err(TOO_LARGE.into()),
        _ => Ok(()),
    }
}

#[cold]
fn check_limits(context: &mut Context<'_>, request: Request<'_>) -> Result<(), Denial> {
    let penalty = &mut context.session.activity.penalty;
    if let Some(served) = penalty.take() {
        return if served.is_rejected {
            Err(REJECTED.into())
        } else {
            Ok(())
        };
    }
    let spec = request.spec();
    let limits = &context.server.rate_limits;
    let second = uptime_ms() / 1000;
    if may_write(context.server, request, context.turn) {
        let bytes = request.args.iter().map(|word| word.len() as u64).sum();
        *penalty = limits.count_write(bytes, second);
    } else if spec.runs_script() || spec.flags.contains(Flags::READONLY) {
        *penalty = limits.count_read(second);
    }
    match penalty {
        Some(penalty) => Err(Denial::Delayed(penalty.wait)),
        None => Ok(()),
    }
}

/// Whether a command waits while writers are throttled. A write that will be refused gets its error at once.
#[cold]
fn needs_allowance(context: &mut Context<'_>, request: Request<'_>) -> bool {
    let server = context.server;
    let instance = &server.instance;
    let lacks_space = instance.is_short_of_space() && request.spec().flags.contains(Flags::DENYOOM);
    if lacks_space || !instance.is_writable() || server.scripts.is_busy() {
        return false;
    }
    runs_any(context.session, request, |one| {
        may_write(server, one, context.turn)
    })
}

fn may_write(server: &Server, request: Request<'_>, turn: &mut Turn) -> bool {
    request.spec().is_write() || is_writing_script(server, request, turn)
}

//! Decides which commands a pause delays.

use crate::commands::context::Context;
use crate::commands::script_body::declares_writes;
use crate::commands::step::Request;
use crate::state::pause::Paused;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use tandem_proto::command::{CommandId, Flags, Rules};

/// Whether a command waits during a pause.
#[cold]
pub(super) fn has_to_wait(context: &mut Context<'_>, paused: Paused, request: Request<'_>) -> bool {
    let spec = request.spec();
    let waits_as_read = match paused {
        Paused::All => {
            !spec.flags.contains(Flags::ADMIN) && !spec.rules.contains(Rules::WHILE_PAUSED)
        }
        Paused::Data => spec.shows_data(request.args),
        Paused::Writes => false,
    };
    waits_as_read
        || runs_any(context.session, request, |one| {
            waits_as_write(context.server, one, context.turn)
        })
}

/// Whether a request runs a command that passes `test`. A command of a transaction runs at `EXEC`, not when it is
/// queued.
pub(super) fn runs_any(
    session: &Session,
    request: Request<'_>,
    mut test: impl FnMut(Request<'_>) -> bool,
) -> bool {
    match &session.transaction {
        None => test(request),
        Some(transaction) if request.spec().id == CommandId::Exec => {
            let words = transaction.queue.words();
            let mut commands = transaction.queue.commands(&words);
            commands.any(|(spec, args)| test(Request::new(spec, args)))
        }
        Some(_) => false,
    }
}

/// Whether a command runs a script that may write. A script counts as writing unless it declares otherwise.
pub(super) fn is_writing_script(server: &Server, request: Request<'_>, turn: &mut Turn) -> bool {
    let spec = request.spec();
    spec.runs_script()
        && !spec.flags.contains(Flags::READONLY)
        && declares_writes(server, request, turn).unwrap_or(true)
}

fn waits_as_write(server: &Server, request: Request<'_>, turn: &mut Turn) -> bool {
    let named = request.named;
    named.is_write()
        || named.has_rule(Rules::CHANGES_USERS)
        || named.has_rule(Rules::PUBLISHES)
        || named.has_rule(Rules::WRITES_IN_REDIS)
        || is_writing_script(server, request, turn)
}

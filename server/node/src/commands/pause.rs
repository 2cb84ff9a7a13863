//! Decides which commands a pause delays.

use super::{acl, eval, quorum};
use crate::state::pause::Paused;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use tandem_proto::command::{CommandId, CommandSpec, Flags, Named};

/// Whether a command waits during a pause.
#[cold]
pub(super) fn has_to_wait(
    server: &Server,
    session: &Session,
    paused: Paused,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    turn: &mut Turn,
) -> bool {
    use CommandId::{Auth, Client, Exec, Hello};
    let is_ordinary =
        !spec.flags.contains(Flags::ADMIN) && !matches!(spec.id, Auth | Client | Hello);
    if (paused == Paused::All && is_ordinary)
        || (paused == Paused::Data && quorum::shows_data(spec, args))
    {
        return true;
    }
    match &session.transaction {
        None => writes(server, spec, args, turn),
        Some(transaction) if spec.id == Exec => {
            let words = transaction.queue.words();
            transaction
                .queue
                .commands(&words)
                .any(|(spec, args)| writes(server, spec, args, turn))
        }
        Some(_) => false,
    }
}

/// Whether a command writes or publishes. A script counts as writing unless it declares otherwise.
pub(super) fn writes(
    server: &Server,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    turn: &mut Turn,
) -> bool {
    use CommandId::{Eval, EvalSha, FCall, PfCount, Publish, SPublish};
    match spec.id {
        // `PFCOUNT` waits as in Redis, where it can write.
        Publish | SPublish | PfCount => true,
        Eval | EvalSha | FCall => eval::declares_writes(server, spec, args, turn).unwrap_or(true),
        _ => {
            let named = Named::of(spec, args);
            named.is_write() || acl::changes_users(named)
        }
    }
}

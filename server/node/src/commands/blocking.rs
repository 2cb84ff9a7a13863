//! `BLPOP`, `BZPOPMIN` and similar commands: run at once if a key has content, and block otherwise.

use super::context::Context;
use super::data::{note, run_on, snapshot};
use super::flow::{Flow, Wait};
use super::resolve::database;
use super::step::Step;
use super::waiters::serve_waiting;
use crate::notify::blocked::BlockedRequest;
use crate::notify::keyspace_events::Ran;
use crate::notify::unblock::{fails_on_removal, is_nothing};
use crate::state::session::names::{check_names, size_of_names};
use std::sync::Arc;
use std::time::Instant;
use tandem_execute::{may_wait, time_limit, time_to_retry, waiting_args};
use tandem_instance::base::machine::uptime_ms;
use tandem_proto::command::{Access, CommandId, Named};
use tandem_proto::reply::Reply;
use tandem_store::StoreError;

/// Runs a command that may block.
pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    let server = context.server;
    let session = &mut *context.session;
    let turn = &mut *context.turn;
    let Step { spec, args, .. } = step;
    let database = database(server, step.database)?;
    let mut locked = database.lock_keys(spec.keys_in(args), turn.now)?;
    let notifier = &server.frontend.notifier;
    let start = reply.written().len();
    let before = locked.read(|view| {
        let before = snapshot(notifier, step, view)?;
        run_on(view, spec, args, reply, turn).map(|_| before)
    })??;
    let waits = is_nothing(&reply.written()[start..]) && may_wait(spec, args);
    // XREADGROUP creates its consumer even if it has to wait.
    if (!waits || spec.id == CommandId::XReadGroup)
        && let Some(receipt) = locked.commit(&turn.effects)?
    {
        note(locked.number(), &receipt, session, turn);
        if let Some(before) = before {
            let ran = Ran {
                database: locked.number(),
                spec,
                args,
                has_changed: true,
            };
            notifier.publish_if_read(locked.read(|view| ran.events(&before, view)));
        }
    }
    if !waits {
        serve_waiting(server, database, locked, turn);
        return Ok(Flow::Next);
    }
    reply.rewind(start);
    let name_bytes = size_of_names(spec.keys_in(args), 3);
    if let Err(refusal) = check_names(name_bytes, "awaited keys", "wait for fewer keys") {
        reply.refusal(&refusal);
        serve_waiting(server, database, locked, turn);
        return Ok(Flow::Next);
    }
    session.name_bytes.awaited = name_bytes;
    let mut waiting = locked.read(|view| waiting_args(spec, args, &view.draft()))?;
    let retry = locked.read(|view| time_to_retry(spec, args, &view.draft(), turn.wall_ms))?;
    if !server.names.is_empty() {
        // The request may be repeated as if the client had sent it.
        waiting[0] = server.names.name_of(spec).into();
    }
    // Registered while the keys are locked, so that no write is missed.
    server.frontend.blocked.enter(BlockedRequest {
        spec,
        args: waiting,
        selected: session.selected(),
        protocol: session.protocol,
        inbox: Arc::clone(&session.inbox),
        ticket: session.ticket(),
        peer: session.peer,
        name: session.name.clone(),
        account: Arc::clone(&session.user.account),
        is_rw: session.route.is_rw,
        since_ms: uptime_ms(),
    });
    // The target of a move is not waited for.
    let keys: Vec<Vec<u8>> = spec
        .keys_with_access(args)
        .filter(|(_, access)| *access != Access::Insert)
        .map(|(key, _)| key.to_vec())
        .collect();
    let position = locked.wait(&keys, session.id, fails_on_removal(spec));
    serve_waiting(server, database, locked, turn);
    Ok(Flow::Blocked(Wait {
        command: Named::of(spec, args).number(),
        database: step.database,
        position,
        keys,
        deadline: time_limit(spec, args).map(|limit| Instant::now() + limit),
        retry: retry.map(|time| Instant::now() + time),
        began_on_writer: server.instance.is_writable(),
    }))
}

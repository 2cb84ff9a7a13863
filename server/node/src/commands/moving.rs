//! `MOVE` in quorum mode. The command runs three times on its I/O thread.
//!
//! ```text
//! pause the other clients ─▶ copy the key ─▶ wait until a majority has the copy ─▶ remove the key
//! ```
//!
//! Each database has its own log, so a failover could otherwise keep the removal without the copy. The pause hides that
//! the key is in both databases. It costs the others little, because their replies would wait for the same majority.

use super::confirm;
use super::context::Context;
use super::data::{self, Removal, commit, copy_between};
use super::flow::Flow;
use super::resolve::{Transfer, database};
use super::step::Step;
use super::waiters::serve_waiting;
use crate::state::pause::Paused;
use crate::state::pause_guard::{COMMANDS_TIMEOUT, PauseGuard};
use crate::state::server::Server;
use crate::state::session::{Copied, Moving, Session};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use tandem_instance::patience::Stake;
use tandem_link::quorum::Passage;
use tandem_proto::reply::Reply;
use tandem_proto::{Code, Refusal};
use tandem_store::StoreError;
use tokio::task::block_in_place;

const UNCERTAIN: Refusal = Refusal::fixed(
    Code::Uncertain,
    "MOVE was interrupted, and the key may be in both databases",
);

const CHANGED: Refusal = Refusal::fixed(
    Code::Uncertain,
    "another master has changed the key during MOVE, so it is in both databases; the source has the later value",
);

/// Whether a `MOVE` has to take these steps. One that has begun does, even if the mode has changed.
pub(super) fn applies(context: &Context<'_>) -> bool {
    context.server.instance.quorum.is_member() || context.session.moving.is_some()
}

pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    let moving = context.session.moving.take();
    let transfer = Transfer::of(context.server, context.session, step);
    let Some((request, target)) = transfer.and_then(|it| Some((it.request, it.target?))) else {
        // The arguments are invalid.
        return data::run(context, step, reply).map(|()| Flow::Next);
    };
    let Some(mut moving) = moving else {
        return Ok(pause_others(context));
    };
    if moving.copied.is_none() {
        let start = reply.written().len();
        let changed = copy_between(context, &request, target, Removal::Later, reply)?;
        let Some(changed) = changed else {
            return Ok(Flow::Next);
        };
        reply.rewind(start);
        let barrier = confirm::barrier(context);
        moving.copied = Some(Copied { changed, barrier });
    }
    finish(context, moving, request.source, reply)
}

/// Ends the move of a session, if any, after one of its later runs was refused with the error at `start`. That error
/// would say that nothing has changed.
pub(super) fn abandon(session: &mut Session, reply: &mut Reply<'_>, start: usize) {
    let has_copied = session.moving.take().is_some_and(|it| it.copied.is_some());
    if has_copied {
        session.awaited.stake = Stake::Write;
    }
    if has_copied && reply.written().len() > start {
        reply.rewind(start);
        reply.refusal(&UNCERTAIN);
    }
}

fn pause_others(context: &mut Context<'_>) -> Flow {
    let server = Arc::clone(context.server);
    let pause = Arc::new(OnceLock::new());
    context.session.moving = Some(Box::new(Moving {
        pause: Arc::clone(&pause),
        copied: None,
    }));
    Flow::RetryAfter(Box::pin(async move {
        let turn = Arc::clone(&server.moves).lock_owned().await;
        // Those who have waited for the previous move run first.
        await_commands(&server);
        let guard = PauseGuard::new(Arc::clone(&server), Paused::Data);
        await_commands(&server);
        pause.get_or_init(|| Box::new((guard, turn)));
        Vec::new()
    }))
}

/// After a timeout, the watch of the key protects the writes of a command that is still running.
fn await_commands(server: &Server) {
    block_in_place(|| server.await_commands(COMMANDS_TIMEOUT));
}

/// Removes the key once a majority has its copy.
fn finish(
    context: &mut Context<'_>,
    moving: Box<Moving>,
    key: &[u8],
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    let instance = &context.server.instance;
    context.session.awaited.stake = Stake::Write;
    let copied = moving.copied.as_ref().expect("the key is copied first");
    if let Some(barrier) = &copied.barrier {
        match barrier.passage(&instance.quorum, &instance.store) {
            Passage::Open => {}
            Passage::Void => {
                reply.refusal(&UNCERTAIN);
                return Ok(Flow::Close);
            }
            Passage::Pending => {
                let instance = Arc::clone(instance);
                let barrier = barrier.clone();
                context.session.moving = Some(moving);
                return Ok(Flow::RetryAfter(Box::pin(async move {
                    confirm::passage(&instance, &barrier).await;
                    Vec::new()
                })));
            }
        }
    }
    let source = database(context.server, context.session.database)?;
    let mut locked = source.lock_one(key, context.turn.now)?;
    let (has_deleted, effects) = locked.draft(|draft| draft.delete(key))?;
    // Another master may have written the key meanwhile, and the copy lacks that write.
    if has_deleted && copied.changed.load(Ordering::Relaxed) {
        reply.refusal(&CHANGED);
        return Ok(Flow::Next);
    }
    context.turn.effects = effects;
    commit(&mut locked, context.session, context.turn)?;
    serve_waiting(context.server, source, locked, context.turn);
    reply.integer(1);
    Ok(Flow::Next)
}

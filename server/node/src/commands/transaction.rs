//! `MULTI`, `EXEC`, `DISCARD` and `WATCH`. A transaction writes one record per database.

use super::admission::{Discarded, Exec, admit, may_queue};
use super::atomic;
use super::atomic::{AtomicBatch, Outcome};
use super::context::Context;
use super::eval::{run_script, whole_database_locks};
use super::resolve::{database, select};
use super::script_body::set_limit;
use super::step::{Request, Step};
use crate::state::session::names::{check_names, size_of_names};
use crate::state::session::{Queue, Transaction, Watched};
use std::collections::btree_map::Entry;
use std::sync::Arc;
use tandem_proto::command::CommandId;
use tandem_proto::reply::Reply;
use tandem_store::StoreError;

/// Largest size of the queued commands.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// Queues a command.
pub(super) fn queue(context: &mut Context<'_>, request: Request<'_>, reply: &mut Reply<'_>) {
    let Request { named, args } = request;
    let is_allowed = may_queue(context.session, named);
    let Some(transaction) = &mut context.session.transaction else {
        return;
    };
    if !is_allowed {
        transaction.broken = true;
        reply.error("ERR Command not allowed inside a transaction");
        return;
    }
    transaction.bytes += args.iter().map(|arg| arg.len() + 24).sum::<usize>();
    let bytes_max = context.turn.limits.request_bytes_max.min(QUEUED_BYTES_MAX);
    if transaction.bytes > bytes_max {
        transaction.broken = true;
        transaction.queue = Queue::default();
        reply.error_display(format_args!(
            "ERR transaction is larger than {bytes_max} bytes; split it"
        ));
        return;
    }
    transaction.queue.push(named.spec, args);
    reply.simple("QUEUED");
}

pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let session = &mut *context.session;
    let turn = &mut *context.turn;
    match step.spec.id {
        CommandId::Multi if session.transaction.is_some() => {
            reply.error("ERR MULTI calls can not be nested");
        }
        CommandId::Multi => {
            session.transaction = Some(Transaction::default());
            turn.timing.is_quick = true;
            reply.ok();
        }
        CommandId::Discard => {
            if session.transaction.take().is_some() {
                session.watched.clear();
                reply.ok();
            } else {
                reply.error("ERR DISCARD without MULTI");
            }
        }
        CommandId::Watch if session.transaction.is_some() => {
            reply.error("ERR WATCH inside MULTI is not allowed");
        }
        CommandId::Watch => watch(context, &step.args[1..], reply)?,
        CommandId::Unwatch => {
            session.watched.clear();
            reply.ok();
        }
        _ => return exec(context, reply),
    }
    Ok(())
}

fn watch(
    context: &mut Context<'_>,
    keys: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let (server, session) = (context.server, &mut *context.session);
    let (number, stay) = (session.database, server.stay_of(session.database));
    if session.watched.is_empty() {
        session.name_bytes.watched = 0;
    }
    for key in keys {
        let Entry::Vacant(entry) = session.watched.entry((number, key.to_vec())) else {
            continue;
        };
        session.name_bytes.watched += size_of_names([*key], 1);
        let remedy = "watch fewer keys, and end each watch with EXEC or UNWATCH";
        if let Err(refusal) = check_names(session.name_bytes.watched, "watched keys", remedy) {
            // A client that has pipelined its transaction must not have it run unguarded.
            let changed = Watched {
                was_shown: false,
                changed: Arc::new(true.into()),
                stay,
            };
            session.watched = [((number, Vec::new()), changed)].into();
            session.name_bytes.watched = 0;
            reply.refusal(&refusal);
            return Ok(());
        }
        let mut locked = database(server, number)?.lock_one(key, context.turn.now)?;
        entry.insert(Watched {
            was_shown: locked.is_shown(key)?,
            changed: locked.watch(key),
            stay,
        });
    }
    reply.ok();
    Ok(())
}

fn exec(context: &mut Context<'_>, reply: &mut Reply<'_>) -> Result<(), StoreError> {
    let Some(transaction) = context.session.transaction.take() else {
        reply.error("ERR EXEC without MULTI");
        return Ok(());
    };
    let watched = std::mem::take(&mut context.session.watched);
    if transaction.broken {
        reply.error("EXECABORT Transaction discarded because of previous errors.");
        return Ok(());
    }
    let words = transaction.queue.words();
    let steps = steps(context, &transaction.queue, &words);
    let mut caller = Exec::of(&steps);
    for step in &steps {
        let request = Request::new(step.spec, step.args);
        if let Err(Discarded(refusal)) = admit(context, &mut caller, request) {
            reply.refusal(&refusal);
            return Ok(());
        }
    }
    let start = reply.written().len();
    reply.array(steps.len());
    let bundle = AtomicBatch {
        steps: &steps,
        watched: &watched,
        needs: whole_database_locks(context, &steps),
        is_transaction: true,
    };
    if steps.iter().any(|step| step.spec.runs_script()) {
        set_limit(context.server, context.turn);
    }
    match atomic::run(context, bundle, run_script, reply)? {
        Outcome::Done => {}
        Outcome::Changed => {
            reply.rewind(start);
            reply.null_array();
        }
        Outcome::Slow => {
            reply.rewind(start);
            let Discarded(refusal) = Discarded::because_of(
                "a script that runs longer than busy-reply-threshold; run it outside of a transaction",
            );
            reply.refusal(&refusal);
        }
    }
    Ok(())
}

/// Returns the queued commands with the databases that they run in.
fn steps<'q>(context: &Context<'_>, queue: &Queue, words: &'q [&'q [u8]]) -> Vec<Step<'q>> {
    let mut steps = Vec::new();
    let mut database = context.session.database;
    for (spec, args) in queue.commands(words) {
        steps.push(Step {
            spec,
            args,
            database,
        });
        if spec.id == CommandId::Select
            && let Ok(selected) = select(context.server, context.session, args[1])
        {
            database = selected;
        }
    }
    steps
}

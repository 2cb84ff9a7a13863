//! `MULTI`, `EXEC`, `DISCARD` and `WATCH`. A transaction writes one record per database.

use super::acl::changes_users;
use super::atomic;
use super::atomic::{AtomicBatch, Outcome, changes_role, runs_script};
use super::data::database;
use super::eval::{run_script, set_limit, whole_database_locks};
use super::step::Step;
use crate::state::server::Server;
use crate::state::session::{Login, Queue, Session, Transaction, Watched};
use crate::state::turn::Turn;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use tandem_proto::command::{CommandId, CommandSpec, Flags, Named};
use tandem_proto::reply::Reply;
use tandem_store::StoreError;

/// Largest size of the queued commands.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// Whether a command runs immediately inside a transaction.
pub(super) fn is_immediate(id: CommandId) -> bool {
    use CommandId as Id;
    matches!(
        id,
        Id::Exec | Id::Discard | Id::Multi | Id::Watch | Id::Quit | Id::Reset
    )
}

/// Queues a command.
pub(super) fn queue(
    session: &mut Session,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
    bytes_max: usize,
) {
    let Some(transaction) = &mut session.transaction else {
        return;
    };
    // A transaction would let a user guess passwords without any delay.
    let guesses = session.user.login == Login::Restricted && spec.flags.contains(Flags::NO_AUTH);
    // Users and the role are changed before the watched keys are checked.
    let is_conditional = !session.watched.is_empty()
        && (changes_users(Named::of(spec, args)) || changes_role(spec.id));
    if spec.flags.contains(Flags::NO_MULTI) || guesses || is_conditional {
        transaction.broken = true;
        reply.error("ERR Command not allowed inside a transaction");
        return;
    }
    transaction.bytes += args.iter().map(|arg| arg.len() + 24).sum::<usize>();
    let bytes_max = bytes_max.min(QUEUED_BYTES_MAX);
    if transaction.bytes > bytes_max {
        transaction.broken = true;
        transaction.queue = Queue::default();
        reply.error_display(format_args!(
            "ERR transaction is larger than {bytes_max} bytes; split it"
        ));
        return;
    }
    transaction.queue.push(spec, args);
    reply.simple("QUEUED");
}

pub(super) fn run(
    server: &Arc<Server>,
    session: &mut Session,
    id: CommandId,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
    turn: &mut Turn,
) -> Result<(), StoreError> {
    match id {
        CommandId::Multi if session.transaction.is_some() => {
            reply.error("ERR MULTI calls can not be nested");
        }
        CommandId::Multi => {
            session.transaction = Some(Transaction::default());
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
        CommandId::Watch => {
            for key in &args[1..] {
                let mut locked = database(server, session.database)?.lock_one(key, turn.now)?;
                if let Entry::Vacant(entry) =
                    session.watched.entry((session.database, key.to_vec()))
                {
                    entry.insert(Watched {
                        was_shown: locked.is_shown(key)?,
                        changed: locked.watch(key),
                        stay: server.stay_of(session.database),
                    });
                }
            }
            reply.ok();
        }
        CommandId::Unwatch => {
            session.watched.clear();
            reply.ok();
        }
        _ => return exec(server, session, reply, turn),
    }
    Ok(())
}

fn exec(
    server: &Arc<Server>,
    session: &mut Session,
    reply: &mut Reply<'_>,
    turn: &mut Turn,
) -> Result<(), StoreError> {
    let Some(transaction) = session.transaction.take() else {
        reply.error("ERR EXEC without MULTI");
        return Ok(());
    };
    let watched = std::mem::take(&mut session.watched);
    if transaction.broken {
        reply.error("EXECABORT Transaction discarded because of previous errors.");
        return Ok(());
    }
    let words = transaction.queue.words();
    let steps = steps(
        &transaction.queue,
        &words,
        session,
        server.instance.store.count(),
    );
    let has_role_change = steps.iter().any(|step| changes_role(step.spec.id));
    // The role and the permissions may have changed since the commands were queued.
    let admit = |step: &Step<'_>| {
        let named = Named::of(step.spec, step.args);
        session.authorize(server, named, step.args, "multi")?;
        if has_role_change && (step.spec.is_write() || runs_script(step.spec.id)) {
            // The role change would take effect first, regardless of its position in the queue.
            Err("a change of the role beside writes or scripts; send it by itself".into())
        } else if step.spec.is_write() {
            server.accepts_writes()
        } else {
            Ok(())
        }
    };
    if let Err(refusal) = steps.iter().try_for_each(admit) {
        reply.error_display(format_args!(
            "EXECABORT Transaction discarded because of: {refusal}"
        ));
        return Ok(());
    }
    let start = reply.written().len();
    reply.array(steps.len());
    let bundle = AtomicBatch {
        steps: &steps,
        watched: &watched,
        needs: whole_database_locks(server, session, &steps),
        is_transaction: true,
    };
    if steps.iter().any(|step| runs_script(step.spec.id)) {
        set_limit(server, turn);
    }
    match atomic::run(server, session, bundle, run_script, reply, turn)? {
        Outcome::Done => {}
        Outcome::Changed => {
            reply.rewind(start);
            reply.null_array();
        }
        Outcome::Slow => {
            reply.rewind(start);
            reply.error(
                "EXECABORT Transaction discarded because of: a script that runs longer than \
                 busy-reply-threshold; run it outside of a transaction",
            );
        }
    }
    Ok(())
}

/// The queued commands with the databases that they run in.
fn steps<'q>(queue: &Queue, words: &'q [&'q [u8]], session: &Session, count: u32) -> Vec<Step<'q>> {
    let (mut steps, mut number) = (Vec::new(), session.database);
    for (spec, args) in queue.commands(words) {
        steps.push(Step {
            spec,
            args,
            database: number,
        });
        if spec.id == CommandId::Select
            && let Some(chosen) = super::connection::database_number(args[1], count)
        {
            number = session.stored(chosen);
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_commands_are_rejected_before_exec() {
        for spec in tandem_proto::command::all() {
            let is_queued = !is_immediate(spec.id) && !spec.flags.contains(Flags::NO_MULTI);
            assert_eq!(
                atomic::mode_of(spec.id).is_some(),
                is_queued,
                "{}",
                spec.name
            );
        }
    }
}

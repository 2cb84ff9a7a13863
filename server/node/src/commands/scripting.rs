//! `SCRIPT` and its subcommands.

use super::compile::{add, interpreter};
use super::context::Context;
use super::data::note;
use crate::sharing::store_edits;
use crate::state::scripts::KnownScript;
use crate::state::server::Server;
use crate::state::sharing::{Applied, Edit};
use crate::state::turn::Turn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tandem_proto::command::{CommandId, write_help};
use tandem_proto::reply::Reply;
use tandem_proto::{Code, Refusal};
use tandem_store::SYSTEM;
use tokio::task::block_in_place;

/// Returns the error for other clients while a script runs.
pub(super) fn busy_reason(is_function: bool) -> Refusal {
    if is_function {
        Refusal::fixed(
            Code::Busy,
            "Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.",
        )
    } else {
        Refusal::fixed(
            Code::Busy,
            "Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
        )
    }
}

/// Kills the busy script and discards its writes.
pub(super) fn kill(server: &Server, is_function: bool, reply: &mut Reply<'_>) {
    match server.scripts.busy() {
        None => reply.error("NOTBUSY No scripts in execution right now."),
        Some(busy) if busy.is_function != is_function => {
            reply.refusal(&busy_reason(busy.is_function));
        }
        Some(busy) => {
            busy.is_killed.store(true, Ordering::Relaxed);
            reply.ok();
        }
    }
}

/// Runs `SCRIPT` outside a transaction. Where scripts are stored, the reply to a change waits like that to a write.
pub(super) fn run_alone(context: &mut Context<'_>, args: &[&[u8]], reply: &mut Reply<'_>) {
    let server = context.server;
    run(server, args, reply, context.turn);
    let is_change = |word: &&[u8]| args[1].eq_ignore_ascii_case(word);
    if [b"load".as_slice(), b"flush"].iter().any(is_change)
        && server.stores_definitions()
        && let Some(receipt) = block_in_place(|| store_edits(server))
    {
        note(SYSTEM, &receipt, context.session, context.turn);
    }
}

fn load(server: &Server, body: &[u8], turn: &mut Turn) -> Result<Arc<KnownScript>, Refusal> {
    // Another shard may have a later flush, so only a group can tell that there is nothing to store.
    let is_group = !server.instance.shards.is_enabled();
    let applied = server.sharing.applied.try_lock().filter(|_| is_group);
    server.define(|edits| {
        let known = add(server, interpreter(turn)?, body, true)?;
        let is_listed = |it: &Applied| it.scripts.contains(&known.script.digest[..]);
        let was_stored = applied.as_deref().is_some_and(is_listed);
        if !was_stored || !edits.is_empty() {
            edits.push(Edit::Script(body.to_vec()));
        }
        Ok(known)
    })
}

/// `SCRIPT DEBUG | EXISTS | FLUSH | KILL | LOAD | SHOW`
pub(super) fn run(server: &Server, args: &[&[u8]], reply: &mut Reply<'_>, turn: &mut Turn) {
    match (args[1].to_ascii_lowercase().as_slice(), &args[2..]) {
        (b"debug", [mode]) if mode.eq_ignore_ascii_case(b"no") => reply.ok(),
        (b"debug", _) => reply.error("ERR there is no debugger for scripts; use redis.log"),
        (b"exists", digests) => {
            reply.array(digests.len());
            for named in digests {
                let digest = named.to_ascii_lowercase().try_into();
                let is_known = digest.is_ok_and(|digest| server.scripts.has(&digest));
                reply.integer(is_known.into());
            }
        }
        (b"flush", mode) => {
            let is_known = match mode {
                [] => true,
                [mode] => matches!(mode.to_ascii_lowercase().as_slice(), b"async" | b"sync"),
                _ => false,
            };
            if !is_known {
                return reply.error("ERR SCRIPT FLUSH only support SYNC|ASYNC option");
            }
            server.define(|edits| {
                server.scripts.flush();
                edits.push(Edit::ScriptFlush);
            });
            reply.ok();
        }
        (b"kill", _) => kill(server, false, reply),
        (b"load", [body]) => match load(server, body, turn) {
            Ok(known) => reply.bulk(&known.script.digest),
            Err(refusal) => reply.refusal(&refusal),
        },
        (b"show", [named]) => {
            let digest = named.to_ascii_lowercase().try_into().ok();
            match digest.and_then(|digest| server.scripts.find(&digest)) {
                Some(known) => reply.bulk(&known.script.body),
                None => reply.error("NOSCRIPT No matching script."),
            }
        }
        _ => write_help(CommandId::Script.spec(), reply),
    }
}

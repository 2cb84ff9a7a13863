//! `SCRIPT` and its subcommands.

use super::compile::{add, interpreter};
use crate::state::server::Server;
use crate::state::sharing::Edit;
use crate::state::turn::Turn;
use std::sync::atomic::Ordering;
use tandem_proto::command::{CommandId, write_help};
use tandem_proto::reply::Reply;
use tandem_proto::{Code, Refusal};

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
        (b"load", [body]) => {
            let added = server.define(|edits| {
                let added = interpreter(turn).and_then(|one| add(server, one, body, true));
                added.inspect(|_| edits.push(Edit::Script(body.to_vec())))
            });
            match added {
                Ok(known) => reply.bulk(&known.script.digest),
                Err(refusal) => reply.refusal(&refusal),
            }
        }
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

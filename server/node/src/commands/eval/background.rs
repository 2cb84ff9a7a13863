//! Runs a slow script on the script thread, while other clients get `BUSY`.

use super::run::run_alone;
use crate::commands::atomic::Outcome;
use crate::commands::caching;
use crate::commands::compile::interpreter;
use crate::commands::context::Context;
use crate::commands::data::flush_stats;
use crate::commands::flow::Flow;
use crate::commands::resolve::refuse_or_redirect;
use crate::commands::step::Step;
use crate::state::interpreter::Limit;
use crate::state::scripts::BusyScript;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use crate::state::turn_boundary::{begin_turn, write_logs};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tandem_instance::base::inbox::Message;
use tandem_proto::command::{CommandId, CommandSpec};
use tandem_proto::reply::Reply;
use tandem_script::digest;

/// Restarts a script on the script thread. The reply arrives through the inbox of the client's worker.
pub(super) fn begin(context: &Context<'_>, step: Step<'_>, reply: &mut Reply<'_>) -> Flow {
    let server = context.server;
    let Step { spec, args, .. } = step;
    let mut session = context.session.clone_for_background();
    let words: Vec<Vec<u8>> = args.iter().map(|word| word.to_vec()).collect();
    let shared = Arc::clone(server);
    let job = move |turn: &mut Turn| run(&shared, &mut session, spec, words, turn);
    let register = || server.stats.commands.register();
    match server.scripts.run_in_background(register, Box::new(job)) {
        Ok(()) => Flow::AwaitReply,
        Err(error) => {
            reply.error_display(format_args!("ERR the script was not run: {error}"));
            Flow::Next
        }
    }
}

fn run(
    server: &Arc<Server>,
    session: &mut Session,
    spec: &'static CommandSpec,
    words: Vec<Vec<u8>>,
    turn: &mut Turn,
) {
    let is_killed = Arc::new(AtomicBool::new(false));
    let busy = Arc::new(BusyScript {
        name: name_of(spec.id, &words[1]),
        is_function: matches!(spec.id, CommandId::FCall | CommandId::FCallRo),
        command: words,
        started: Instant::now(),
        is_killed: Arc::clone(&is_killed),
    });
    tracing::warn!(
        script = busy.name,
        "slow script: other clients are refused until it ends; SCRIPT KILL or FUNCTION KILL ends it"
    );
    server.scripts.set_busy(Some(Arc::clone(&busy)));
    // After this, no worker can block on a lock that the script holds.
    server.await_workers(|| is_killed.load(Ordering::Relaxed));
    begin_turn(server, turn);
    session.follow_swaps(server);
    let args: Vec<&[u8]> = busy.command.iter().map(Vec::as_slice).collect();
    let mut bytes = Vec::new();
    let mut reply = Reply::new(&mut bytes, session.protocol).bounded(turn.limits.output.hard_bytes);
    if let Ok(interpreter) = interpreter(turn) {
        interpreter.set_limit(Limit::Asked(is_killed).on(&server.instance));
    }
    caching::begin(server, session, spec, &args);
    let step = Step {
        spec,
        args: &args,
        database: session.database,
    };
    let mut context = Context {
        server,
        session,
        turn,
    };
    match run_alone(&mut context, step, &mut reply) {
        Ok(Outcome::Slow) if !busy.is_killed.load(Ordering::Relaxed) => {
            reply.rewind(0);
            reply.error("ERR the script was stopped, because it held up the replication of this replica; make it shorter");
        }
        Ok(Outcome::Slow) => {
            reply.rewind(0);
            let by = if busy.is_function {
                "FUNCTION"
            } else {
                "SCRIPT"
            };
            let name = &busy.name;
            reply.error_display(format_args!(
                "ERR Script killed by user with {by} KILL... script: {name}"
            ));
        }
        Ok(Outcome::Done | Outcome::Changed) => {}
        Err(error) => {
            reply.rewind(0);
            refuse_or_redirect(server, Some(session), &error, &mut reply);
        }
    }
    caching::end(session, Some(spec));
    let logs = &server.command_logs;
    let sender = (session.peer, &session.name[..]);
    logs.large_reply.note(bytes.len() as u64, &args, sender);
    write_logs(server, turn);
    flush_stats(server, turn);
    server.scripts.set_busy(None);
    turn.allowance.sleep(&server.instance.pressure);
    let writes = session.awaited.writes.last().to_vec();
    let message = Message::Reply(session.ticket(), bytes, writes);
    session.inbox.send(message);
}

/// Returns the digest of a script or the name of a function.
fn name_of(id: CommandId, word: &[u8]) -> String {
    let name = match id {
        CommandId::Eval | CommandId::EvalRo => &digest(word),
        _ => word,
    };
    String::from_utf8_lossy(name).to_ascii_lowercase()
}

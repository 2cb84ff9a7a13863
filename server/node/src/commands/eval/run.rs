//! Runs a script, alone or inside a transaction.

use super::host::ScriptHost;
use super::invocation::{Body, Invocation};
use crate::commands::atomic::{AtomicBatch, AtomicRun, Needs, Outcome, Stop, runs_script};
use crate::commands::compile::interpreter;
use crate::commands::step::Step;
use crate::commands::{atomic, scripting};
use crate::state::interpreter::{Interpreter, Limit};
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tandem_proto::command::{CommandId, CommandSpec};
use tandem_proto::reply::Reply;
use tandem_script::{Inputs, Script, ScriptFlags};
use tandem_store::StoreError;

/// Limits the run time of scripts to the busy threshold.
pub(crate) fn set_limit(server: &Server, turn: &mut Turn) {
    // Without an interpreter, the script itself is refused.
    if let Ok(interpreter) = interpreter(turn) {
        let threshold = server.scripts.threshold();
        let end = threshold.map(|threshold| Limit::At(Instant::now() + threshold));
        interpreter.set_limit(end.unwrap_or_default().on(&server.instance));
    }
}

pub(super) fn run_alone(
    server: &Arc<Server>,
    session: &mut Session,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
    turn: &mut Turn,
) -> Result<Outcome, StoreError> {
    let steps = [Step {
        spec,
        args,
        database: session.database,
    }];
    let bundle = AtomicBatch {
        steps: &steps,
        watched: &crate::state::session::Watches::new(),
        needs: whole_database_locks(server, session, &steps),
        is_transaction: false,
    };
    atomic::run(server, session, bundle, run_script, reply, turn)
}

/// Whether the flags of a script or function allow writes; `None` if it is unknown or declares no flags, and for other
/// commands.
pub(crate) fn declares_writes(
    server: &Server,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    turn: &mut Turn,
) -> Option<bool> {
    if !runs_script(spec.id) {
        return None;
    }
    let step = Step {
        spec,
        args,
        database: 0,
    };
    if matches!(step.spec.id, CommandId::FCall | CommandId::FCallRo) {
        // The libraries may have changed since the last call.
        set_limit(server, turn);
        let (store, now) = (&server.instance.store, turn.now);
        let interpreter = interpreter(turn).ok()?;
        server.functions.present(store, interpreter, now).ok()?;
    }
    let flags = match Body::known(server, step) {
        Some(body) => body.flags(),
        None if matches!(step.spec.id, CommandId::Eval | CommandId::EvalRo) => {
            let script = Script::parse(step.args[1]).ok();
            script.and_then(|script| script.flags)
        }
        None => None,
    };
    flags.map(|flags| !flags.contains(ScriptFlags::NO_WRITES))
}

/// Returns the databases to lock as a whole, because their scripts have accessed undeclared keys before.
pub(crate) fn whole_database_locks<'k>(
    server: &Server,
    session: &Session,
    steps: &[Step<'_>],
) -> Needs<'k> {
    let mut needs = Needs::default();
    if server.instance.shards.is_enabled() && session.route.hash_slot.is_none() {
        // The first key that a script uses will select the partition.
        return needs;
    }
    for step in steps.iter().filter(|step| runs_script(step.spec.id)) {
        let known = Body::known(server, *step);
        if known.is_some_and(|body| body.uses_undeclared_keys().load(Ordering::Relaxed)) {
            needs.add_database(step.database);
        }
    }
    needs
}

/// Runs a step that invokes or manages scripts.
pub(crate) fn run_script(
    running: &mut AtomicRun<'_, '_, '_, '_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), Stop> {
    let (server, turn) = (running.server, &mut *running.turn);
    if step.spec.id == CommandId::Script {
        scripting::run(server, step.args, reply, turn);
        return Ok(());
    }
    if server.monitors.is_active() {
        // `MONITOR` shows the script before its commands.
        let monitors = &server.monitors;
        let number = running.session.number_of(step.database);
        monitors.show(number, running.session.peer, step.args);
    }
    if let Err(refusal) = interpreter(turn) {
        reply.error(&refusal);
        return Ok(());
    }
    let mut interpreter = running.turn.interpreter.take();
    let ran = match &mut interpreter {
        Some(interpreter) => run_in(interpreter, running, step, reply),
        None => Ok(()),
    };
    running.turn.interpreter = interpreter;
    ran
}

fn run_in(
    interpreter: &mut Interpreter,
    running: &mut AtomicRun<'_, '_, '_, '_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), Stop> {
    let now = running.turn.now;
    let invocation = match Invocation::read(running.server, interpreter, step, now) {
        Ok(invocation) => invocation,
        Err(refusal) => {
            reply.error(&refusal);
            return Ok(());
        }
    };
    let mut host = ScriptHost::new(running, step.database, &invocation);
    let inputs = Inputs {
        keys: invocation.keys,
        arguments: invocation.arguments,
    };
    let machine = &mut interpreter.machine;
    let ended = match &invocation.body {
        Body::Script(known) => machine.run(&known.script, inputs, &mut host, reply),
        Body::Function(known, function) => {
            machine.call(&known.library, &function.name, inputs, &mut host, reply)
        }
    };
    if ended == tandem_script::Ended::Done {
        return Ok(());
    }
    let stop = host.stop.take().unwrap_or(Stop::Slow);
    if matches!(stop, Stop::Reach(_)) {
        let uses_undeclared_keys = invocation.body.uses_undeclared_keys();
        uses_undeclared_keys.store(true, Ordering::Relaxed);
    }
    Err(stop)
}

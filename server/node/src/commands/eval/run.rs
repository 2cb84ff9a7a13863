//! Runs a script, alone or inside a transaction.

use super::host::ScriptHost;
use super::invocation::Invocation;
use crate::commands::admission::{Script, check_declared};
use crate::commands::atomic::{AtomicBatch, AtomicRun, Needs, Outcome, Stop};
use crate::commands::compile::{get_or_create, interpreter};
use crate::commands::context::Context;
use crate::commands::script_body::Body;
use crate::commands::step::Step;
use crate::commands::{atomic, resolve, scripting};
use crate::state::functions::{KnownLibrary, Restarts};
use crate::state::interpreter::{Interpreter, Limit};
use std::sync::atomic::Ordering;
use tandem_proto::command::CommandId;
use tandem_proto::reply::Reply;
use tandem_script::{Ended, Inputs};
use tandem_store::StoreError;

/// Number of values in the state of a library up to which saving them is preferred to locking the whole database.
const SAVED_VALUES_MAX: usize = 16;

pub(super) fn run_alone(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<Outcome, StoreError> {
    let steps = [step];
    let bundle = AtomicBatch {
        steps: &steps,
        watched: &crate::state::session::Watches::new(),
        needs: whole_database_locks(context, &steps),
        is_transaction: false,
    };
    atomic::run(context, bundle, run_script, reply)
}

/// Returns the databases to lock as a whole, so that their scripts need not restart for an undeclared key.
pub(crate) fn whole_database_locks<'k>(context: &Context<'_>, steps: &[Step<'_>]) -> Needs<'k> {
    let mut needs = Needs::default();
    if resolve::is_undecided(context) {
        return needs;
    }
    // The restart of a transaction would repeat the calls that have ended, whose changes to a library remain.
    let mut follows_state = false;
    for step in steps.iter().filter(|step| step.spec.runs_script()) {
        let known = Body::known(context.server, *step);
        if follows_state || known.as_ref().is_some_and(Body::needs_whole_database) {
            needs.add_database(step.database);
        }
        follows_state |= known.is_some_and(|body| body.has_state());
    }
    needs
}

/// Runs a step that invokes or manages scripts.
pub(crate) fn run_script(
    running: &mut AtomicRun<'_, '_, '_, '_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), Stop> {
    let server = running.server;
    let turn = &mut *running.turn;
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
        reply.refusal(&refusal);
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
            reply.refusal(&refusal);
            return Ok(());
        }
    };
    let flags = invocation.body.flags();
    if let Err(refusal) = check_declared(running.server, step.spec, flags) {
        reply.refusal(&refusal);
        return Ok(());
    }
    let has_locks = running.has_locks() || invocation.body.has_state();
    let script = Script::new(running.server, step, flags, has_locks);
    let mut host = ScriptHost::new(running, script);
    let inputs = Inputs {
        keys: invocation.keys,
        arguments: invocation.arguments,
    };
    let start = reply.written().len();
    let machine = &mut interpreter.machine;
    let ended = match &invocation.body {
        Body::Script(known) => machine.run(&known.script, inputs, &mut host, reply),
        Body::Function(known, function) if known.library.has_state => call_with_state(
            known,
            &function.name,
            interpreter.limit(),
            inputs,
            &mut host,
            reply,
        ),
        Body::Function(known, function) => {
            machine.call(&known.library, &function.name, inputs, &mut host, reply)
        }
    };
    interpreter.report_memory();
    if ended == Ended::Done {
        host.count_error(reply.written().get(start..).unwrap_or_default());
        return Ok(());
    }
    let stop = host.stop.take().unwrap_or(Stop::Slow);
    if matches!(stop, Stop::Reach(_)) {
        let uses_undeclared_keys = invocation.body.uses_undeclared_keys();
        uses_undeclared_keys.store(true, Ordering::Relaxed);
    }
    Err(stop)
}

/// Calls a function in the interpreter of its library. A call that is stopped may run again, so its changes to the
/// state are undone.
fn call_with_state(
    known: &KnownLibrary,
    name: &str,
    limit: Limit,
    inputs: Inputs<'_>,
    host: &mut ScriptHost<'_, '_, '_, '_, '_>,
    reply: &mut Reply<'_>,
) -> Ended {
    let mut state = known.state.lock();
    let has_whole_database = host.has_whole_database();
    let may_restart = !has_whole_database || state.restarts != Restarts::Unseen;
    let interpreter = match get_or_create(&mut state.interpreter) {
        Ok(interpreter) => interpreter,
        Err(refusal) => {
            reply.refusal(&refusal);
            return Ended::Done;
        }
    };
    interpreter.set_limit(limit);
    let machine = &mut interpreter.machine;
    if may_restart || !known.has_large_state.load(Ordering::Relaxed) {
        let count = machine.save_state(&known.library, name);
        if count.is_none_or(|count| count > SAVED_VALUES_MAX) {
            known.has_large_state.store(true, Ordering::Relaxed);
        }
    }
    let ended = machine.call(&known.library, name, inputs, host, reply);
    interpreter.report_memory();
    if has_whole_database {
        state.restarts = match host.stop {
            Some(Stop::Reach(_)) => Restarts::Seen,
            _ => state.restarts.max(Restarts::Unseen),
        };
    }
    ended
}

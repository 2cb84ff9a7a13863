//! Runs a script, alone or inside a transaction.

use super::host::ScriptHost;
use super::invocation::Invocation;
use crate::commands::admission::{Script, check_declared};
use crate::commands::atomic::{AtomicBatch, AtomicRun, Needs, Outcome, Stop};
use crate::commands::compile::interpreter;
use crate::commands::context::Context;
use crate::commands::script_body::Body;
use crate::commands::step::Step;
use crate::commands::{atomic, resolve, scripting};
use crate::state::interpreter::Interpreter;
use std::sync::atomic::Ordering;
use tandem_proto::command::CommandId;
use tandem_proto::reply::Reply;
use tandem_script::Inputs;
use tandem_store::StoreError;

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

/// Returns the databases to lock as a whole, because their scripts have accessed undeclared keys before.
pub(crate) fn whole_database_locks<'k>(context: &Context<'_>, steps: &[Step<'_>]) -> Needs<'k> {
    let mut needs = Needs::default();
    if resolve::is_undecided(context) {
        return needs;
    }
    for step in steps.iter().filter(|step| step.spec.runs_script()) {
        let known = Body::known(context.server, *step);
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
    let script = Script::new(running.server, step, flags, running.has_locks());
    let mut host = ScriptHost::new(running, script, invocation.keys);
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

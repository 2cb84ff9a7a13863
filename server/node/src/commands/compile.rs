//! Creates a thread's interpreter and compiles new scripts.

use crate::state::interpreter::Interpreter;
use crate::state::scripts::KnownScript;
use crate::state::server::Server;
use crate::state::turn::Turn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tandem_instance::base::random::random_u64;
use tandem_instance::base::version::REDIS_VERSION;
use tandem_proto::Refusal;
use tandem_script::Script;

/// Returns the thread's interpreter, creating it on first use.
///
/// # Errors
/// Returns the error reply if memory is short.
pub(super) fn interpreter(turn: &mut Turn) -> Result<&mut Interpreter, Refusal> {
    get_or_create(&mut turn.interpreter)
}

/// Like [`interpreter`], for that of any owner.
pub(super) fn get_or_create(slot: &mut Option<Interpreter>) -> Result<&mut Interpreter, Refusal> {
    if let Some(interpreter) = slot {
        return Ok(interpreter);
    }
    let made = Interpreter::new(REDIS_VERSION, random_u64()).map_err(|error| {
        Refusal::err(format_args!("failed to begin a Lua interpreter: {error}"))
    })?;
    Ok(slot.insert(made))
}

/// Compiles a script and adds it to the script cache.
///
/// # Errors
/// Returns the error reply if the script is invalid.
pub(super) fn add(
    server: &Server,
    interpreter: &mut Interpreter,
    body: &[u8],
    is_loaded: bool,
) -> Result<Arc<KnownScript>, Refusal> {
    let flushes = server.scripts.flushes();
    if interpreter.flushes != flushes {
        interpreter.machine.forget_scripts();
        interpreter.flushes = flushes;
    }
    let script = Script::parse(body).map_err(Refusal::err)?;
    if is_loaded {
        server.scripts.admit(&script)?;
    }
    let compiled = interpreter.machine.compile(&script);
    compiled.map_err(Refusal::err)?;
    interpreter.report_memory();
    let added = server.scripts.add(script, is_loaded);
    while !is_loaded && server.scripts.evict() {
        server.stats.evicted_scripts.fetch_add(1, Ordering::Relaxed);
    }
    Ok(added)
}

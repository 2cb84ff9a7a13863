//! Finds the code of a script or function, and the flags that it declares.

use super::compile::{self, interpreter};
use super::step::{Request, Step};
use crate::state::functions::KnownLibrary;
use crate::state::interpreter::{Interpreter, Limit};
use crate::state::scripts::KnownScript;
use crate::state::server::Server;
use crate::state::turn::Turn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tandem_merge::Stamp;
use tandem_proto::command::CommandId;
use tandem_proto::{Code, Refusal, StoredDatabase};
use tandem_script::{Digest, Function, Script, ScriptFlags, digest};

/// Error of EVALSHA for an unknown script.
const UNKNOWN: Refusal = Refusal::fixed(Code::NoScript, "No matching script. Please use EVAL.");

/// The code to run.
pub(super) enum Body {
    Script(Arc<KnownScript>),
    Function(Arc<KnownLibrary>, Function),
}

impl Body {
    /// Returns the flag that records whether the code has accessed undeclared keys.
    pub(super) fn uses_undeclared_keys(&self) -> &AtomicBool {
        match self {
            Self::Script(known) => &known.uses_undeclared_keys,
            Self::Function(known, _) => &known.uses_undeclared_keys,
        }
    }

    /// Whether a call may change the variables of a library.
    pub(super) fn has_state(&self) -> bool {
        matches!(self, Self::Function(known, _) if known.library.has_state)
    }

    /// Whether a restart for an undeclared key is likely, or would be costly to prepare for.
    pub(super) fn needs_whole_database(&self) -> bool {
        self.uses_undeclared_keys().load(Ordering::Relaxed)
            || matches!(self, Self::Function(known, _) if known.has_large_state.load(Ordering::Relaxed))
    }

    /// Returns the declared flags; `None` for a script that declares none.
    pub(super) fn flags(&self) -> Option<ScriptFlags> {
        match self {
            Self::Script(known) => known.script.flags,
            Self::Function(_, function) => Some(function.flags),
        }
    }

    /// Looks up the code of a command, without compiling anything.
    pub(super) fn known(server: &Server, step: Step<'_>) -> Option<Self> {
        let named = step.args[1];
        let digest: Digest = match step.spec.id {
            CommandId::Eval | CommandId::EvalRo => digest(named),
            CommandId::EvalSha | CommandId::EvalShaRo => Digest::try_from(named)
                .ok()?
                .map(|digit| digit.to_ascii_lowercase()),
            CommandId::FCall | CommandId::FCallRo => {
                let (known, function) = server.functions.known().find(named)?;
                return Some(Self::Function(known, function));
            }
            _ => return None,
        };
        server.scripts.find(&digest).map(Self::Script)
    }

    /// Looks up the code of a command, and compiles a script that is not cached.
    pub(super) fn find(
        server: &Server,
        interpreter: &mut Interpreter,
        step: Step<'_>,
        now: Stamp,
    ) -> Result<Self, Refusal> {
        match step.spec.id {
            CommandId::FCall | CommandId::FCallRo => {
                let store = &server.instance.store;
                let libraries = server.functions.present(store, interpreter, now);
                let libraries = libraries.map_err(Refusal::err)?;
                let found = libraries.find(step.args[1]);
                let found = found.map(|(known, function)| Self::Function(known, function));
                found.ok_or_else(|| Refusal::err("Function not found"))
            }
            CommandId::Eval | CommandId::EvalRo => match Self::known(server, step) {
                Some(known) => Ok(known),
                None => compile::add(server, interpreter, step.args[1], false).map(Self::Script),
            },
            _ => Self::known(server, step).ok_or(UNKNOWN),
        }
    }
}

/// Limits the run time of scripts to the busy threshold.
pub(super) fn set_limit(server: &Server, turn: &mut Turn) {
    // Without an interpreter, the script itself is refused.
    if let Ok(interpreter) = interpreter(turn) {
        let threshold = server.scripts.threshold();
        let end = threshold.map(|threshold| Limit::At(Instant::now() + threshold));
        interpreter.set_limit(end.unwrap_or_default().on(&server.instance));
    }
}

/// Whether the flags of a script or function allow writes; `None` if it is unknown or declares no flags, and for other
/// commands.
pub(super) fn declares_writes(
    server: &Server,
    request: Request<'_>,
    turn: &mut Turn,
) -> Option<bool> {
    if !request.spec().runs_script() {
        return None;
    }
    // All databases have the same scripts.
    let step = request.in_database(StoredDatabase(0));
    if matches!(step.spec.id, CommandId::FCall | CommandId::FCallRo) {
        // The libraries may have changed since the last call.
        set_limit(server, turn);
        let store = &server.instance.store;
        let now = turn.now;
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

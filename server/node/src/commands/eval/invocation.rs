//! An invocation: a script or a function, with its keys and arguments.

use crate::commands::compile;
use crate::commands::step::Step;
use crate::state::functions::KnownLibrary;
use crate::state::interpreter::Interpreter;
use crate::state::scripts::KnownScript;
use crate::state::server::Server;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tandem_merge::Stamp;
use tandem_proto::command::CommandId;
use tandem_proto::number::parse_i64;
use tandem_proto::reply::NOT_INTEGER;
use tandem_script::{Digest, Function, ScriptFlags, digest};

/// Error of EVALSHA for an unknown script.
const UNKNOWN: &str = "NOSCRIPT No matching script. Please use EVAL.";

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
    fn find(
        server: &Server,
        interpreter: &mut Interpreter,
        step: Step<'_>,
        now: Stamp,
    ) -> Result<Self, String> {
        match step.spec.id {
            CommandId::FCall | CommandId::FCallRo => {
                let store = &server.instance.store;
                let libraries = server.functions.present(store, interpreter, now);
                let libraries = libraries.map_err(|error| format!("ERR {error}"))?;
                let found = libraries.find(step.args[1]);
                let found = found.map(|(known, function)| Self::Function(known, function));
                found.ok_or_else(|| "ERR Function not found".to_owned())
            }
            CommandId::Eval | CommandId::EvalRo => match Self::known(server, step) {
                Some(known) => Ok(known),
                None => compile::add(server, interpreter, step.args[1], false).map(Self::Script),
            },
            _ => Self::known(server, step).ok_or_else(|| UNKNOWN.to_owned()),
        }
    }
}

/// A script or function with its keys and arguments.
pub(super) struct Invocation<'q> {
    pub(super) body: Body,
    pub(super) keys: &'q [&'q [u8]],
    pub(super) arguments: &'q [&'q [u8]],
    /// Whether writes are forbidden, by the script's flags or by a `_RO` command.
    pub(super) is_read_only: bool,
    /// Whether it declares flags, and so was checked against a full cache before it began.
    pub(super) has_flags: bool,
}

impl<'q> Invocation<'q> {
    /// Parses a command and performs the checks that are possible before it runs. A script without flags is checked
    /// command by command.
    pub(super) fn read(
        server: &Server,
        interpreter: &mut Interpreter,
        step: Step<'q>,
        now: Stamp,
    ) -> Result<Self, String> {
        let is_function = matches!(step.spec.id, CommandId::FCall | CommandId::FCallRo);
        // Redis looks up a function before it checks the arguments, and a script afterwards.
        let function = if is_function {
            Some(Body::find(server, interpreter, step, now)?)
        } else {
            None
        };
        let refusal = if is_function {
            "ERR Bad number of keys provided"
        } else {
            NOT_INTEGER
        };
        let count = parse_i64(step.args[2]).ok_or_else(|| refusal.to_owned())?;
        let count = usize::try_from(count)
            .map_err(|_| "ERR Number of keys can't be negative".to_owned())?;
        let (keys, arguments) = step.args[3..]
            .split_at_checked(count)
            .ok_or_else(|| "ERR Number of keys can't be greater than number of args".to_owned())?;
        let body = match function {
            Some(function) => function,
            None => Body::find(server, interpreter, step, now)?,
        };
        let flags = body.flags();
        let has = |flag| flags.is_some_and(|flags| flags.contains(flag));
        if has(ScriptFlags::NO_CLUSTER) && server.instance.shards.is_enabled() {
            return Err("ERR Can not run script on cluster, 'no-cluster' flag is set.".to_owned());
        }
        let says_so = has(ScriptFlags::NO_WRITES);
        let is_ro_command = step.spec.name.ends_with("_ro");
        if server.is_stale() && !has(ScriptFlags::ALLOW_STALE) {
            return Err(server.stale_reason().to_owned());
        }
        if flags.is_some() && !says_so {
            server.accepts_writes()?;
            if let Some(refusal) = server.eviction.refusal(&server.instance)
                && !has(ScriptFlags::ALLOW_OOM)
            {
                return Err(refusal.to_owned());
            }
            if is_ro_command {
                let refusal = "ERR Can not execute a script with write flag using *_ro command.";
                return Err(refusal.to_owned());
            }
        }
        Ok(Self {
            has_flags: flags.is_some(),
            body,
            keys,
            arguments,
            is_read_only: is_ro_command || says_so,
        })
    }
}

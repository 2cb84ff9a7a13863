//! Admission of a script and its commands, with the order of checks and the wording of Redis's `script.c`.

use super::caller::Caller;
use super::checks::{check_key_sizes, is_too_stale, is_well_formed};
use crate::commands::context::Context;
use crate::commands::resolve;
use crate::commands::step::{Request, Step};
use crate::state::server::Server;
use crate::state::session::Session;
use tandem_proto::command::{Chosen, CommandSpec, Flags, Mode, Named, Rules};
use tandem_proto::{Code, Refusal, StoredDatabase};
use tandem_script::ScriptFlags;

pub(crate) const UNKNOWN_IN_SCRIPT: Refusal =
    Refusal::fixed(Code::Err, "Unknown Redis command called from script");
const WRONG_ARITY: Refusal = Refusal::fixed(
    Code::Err,
    "Wrong number of args calling Redis command from script",
);
const BARRED: Refusal = Refusal::fixed(Code::Err, "This Redis command is not allowed from script");
const STALE: Refusal = Refusal::fixed(Code::Err, "Can not execute the command on a stale replica");
const READ_ONLY: Refusal = Refusal::fixed(
    Code::Err,
    "Write commands are not allowed from read-only scripts.",
);
const NO_CLUSTER: Refusal = Refusal::fixed(
    Code::Err,
    "Can not run script on cluster, 'no-cluster' flag is set.",
);
const DECLARES_WRITES: Refusal = Refusal::fixed(
    Code::Err,
    "Can not execute a script with write flag using *_ro command.",
);

/// Checks a script by the flags that it declares, before `spec` starts it. A script without flags may or may not write,
/// so its writes are checked only one by one.
pub(crate) fn check_declared(
    server: &Server,
    spec: &CommandSpec,
    flags: Option<ScriptFlags>,
) -> Result<(), Refusal> {
    let has = |flag| flags.is_some_and(|flags| flags.contains(flag));
    if has(ScriptFlags::NO_CLUSTER) && server.instance.shards.is_enabled() {
        return Err(NO_CLUSTER);
    }
    if server.is_stale() && !has(ScriptFlags::ALLOW_STALE) {
        return Err(server.stale_reason());
    }
    if flags.is_none() || has(ScriptFlags::NO_WRITES) {
        return Ok(());
    }
    server.accepts_writes()?;
    if let Some(refusal) = server.eviction.refusal(&server.instance)
        && !has(ScriptFlags::ALLOW_OOM)
    {
        return Err(refusal.clone());
    }
    if spec.flags.contains(Flags::READONLY) {
        return Err(DECLARES_WRITES);
    }
    Ok(())
}

/// Reason why a command of a script does not run.
pub(crate) enum ScriptDenial {
    /// Its arguments are invalid. The statistics do not count it.
    Invalid(Refusal),
    /// It counts as a rejected call.
    Rejected(Refusal),
}

impl From<Refusal> for ScriptDenial {
    fn from(refusal: Refusal) -> Self {
        Self::Rejected(refusal)
    }
}

/// A running script.
pub(crate) struct Script {
    /// Stored number of the database that the script has selected.
    pub(crate) database: StoredDatabase,
    /// Whether writes are forbidden, by the script's flags or by a `_RO` command.
    is_read_only: bool,
    /// Whether any key, database or library is locked for the script.
    has_locks: bool,
    /// The error for commands that add data.
    ///
    /// A lack of room must not tear a script. So the room is measured once, at the start, and the error ends with the
    /// first write. A script with flags never has one, because [`check_declared`] has decided for all of its commands.
    lack_of_room: Option<&'static Refusal>,
}

impl Script {
    /// Describes the script that `step` starts.
    pub(crate) fn new(
        server: &Server,
        step: Step<'_>,
        flags: Option<ScriptFlags>,
        has_locks: bool,
    ) -> Self {
        let lack_of_room = server.eviction.refusal(&server.instance);
        let declares_no_writes = flags.is_some_and(|flags| flags.contains(ScriptFlags::NO_WRITES));
        Self {
            database: step.database,
            is_read_only: declares_no_writes || step.spec.flags.contains(Flags::READONLY),
            has_locks,
            lack_of_room: if flags.is_some() { None } else { lack_of_room },
        }
    }

    fn is_barred(&self, server: &Server, named: Named) -> bool {
        if named.has_rule(Rules::READS_SLOT) {
            // Reading the keys of a slot would wait for the script's own locks.
            return server.instance.shards.is_enabled()
                || (self.has_locks && server.speaks_cluster());
        }
        named.spec.flags.contains(Flags::NOSCRIPT)
            || named.has_rule(Rules::NOT_IN_SCRIPT)
            || matches!(named.spec.mode, Mode::Immediate | Mode::Alone)
    }
}

impl Caller for Script {
    type Denial = ScriptDenial;

    fn check_request(
        &self,
        context: &mut Context<'_>,
        request: Request<'_>,
    ) -> Result<(), ScriptDenial> {
        if !is_well_formed(request) {
            let refusal = match request.spec().choose(request.args) {
                Chosen::Unknown => UNKNOWN_IN_SCRIPT,
                _ => WRONG_ARITY,
            };
            return Err(ScriptDenial::Invalid(refusal));
        }
        if self.is_barred(context.server, request.named) {
            return Err(BARRED.into());
        }
        Ok(())
    }

    fn name_in_acl_log(_session: &Session) -> &'static str {
        "lua"
    }

    fn unauthorized(_spec: &CommandSpec, refusal: Refusal) -> ScriptDenial {
        Refusal::err(format_args!("ACL failure in script: {}", refusal.text)).into()
    }

    fn check_situation(
        &mut self,
        context: &mut Context<'_>,
        request: Request<'_>,
    ) -> Result<(), ScriptDenial> {
        let spec = request.spec();
        if is_too_stale(context.server, spec) {
            return Err(STALE.into());
        }
        self.database = resolve::route_in_script(context, request, self.database)?;
        if self.is_read_only && (spec.is_write() || spec.rules.contains(Rules::PUBLISHES)) {
            return Err(READ_ONLY.into());
        }
        Ok(())
    }

    fn check_role(&self, context: &Context<'_>) -> Result<(), ScriptDenial> {
        context
            .server
            .accepts_writes()
            .map_err(ScriptDenial::Rejected)
    }

    fn lack_of_room(&self, _server: &Server) -> Option<&'static Refusal> {
        self.lack_of_room
    }

    fn begin_write(
        &mut self,
        _context: &Context<'_>,
        _spec: &CommandSpec,
    ) -> Result<(), ScriptDenial> {
        self.lack_of_room = None;
        Ok(())
    }

    fn conclude(
        &self,
        _context: &mut Context<'_>,
        request: Request<'_>,
    ) -> Result<(), ScriptDenial> {
        check_key_sizes(request).map_err(ScriptDenial::Invalid)
    }
}

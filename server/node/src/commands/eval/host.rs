//! Runs the commands of a script.

use super::growth::Growth;
use super::invocation::Invocation;
use crate::commands::atomic::{AtomicRun, Mode, Stop, mode_of};
use crate::commands::step::Step;
use crate::commands::{caching, cluster, connection, data, pubsub, slots};
use std::time::Instant;
use tandem_execute::may_wait;
use tandem_proto::command::{Chosen, CommandId, Flags, Group, Named};
use tandem_proto::reply::{Protocol, Reply};
use tandem_script::{Host, LogLevel};
use tandem_store::StoreError;
use tandem_store::hash::KEY_BYTES_MAX;

/// The server's side of `redis.call` and the other callbacks of a script.
pub(super) struct ScriptHost<'h, 'r, 'q, 'l, 'd> {
    running: &'h mut AtomicRun<'r, 'q, 'l, 'd>,
    /// The database that the script has selected.
    database: u32,
    is_read_only: bool,
    /// Declared keys, which are tracked from the first read on, because clients cache results under them.
    untracked: &'h [&'h [u8]],
    growth: Growth,
    /// Why the script was stopped.
    pub(super) stop: Option<Stop>,
    /// The error for commands that add data. It ends with the first write, so that a script is not torn.
    refusal: Option<&'static str>,
}

impl<'h, 'r, 'q, 'l, 'd> ScriptHost<'h, 'r, 'q, 'l, 'd> {
    pub(super) fn new(
        running: &'h mut AtomicRun<'r, 'q, 'l, 'd>,
        database: u32,
        invocation: &Invocation<'h>,
    ) -> Self {
        let refusal = running.server.eviction.refusal(&running.server.instance);
        Self {
            refusal: refusal.filter(|_| !invocation.has_flags),
            running,
            database,
            is_read_only: invocation.is_read_only,
            untracked: invocation.keys,
            growth: Growth::default(),
            stop: None,
        }
    }

    /// Returns the error that rejects a command, with the order of checks and the wording of Redis's `scriptCall`.
    fn refusal(&mut self, named: Named, args: &[&[u8]]) -> Option<String> {
        let (server, spec) = (self.running.server, named.spec);
        let is_sharded = server.instance.shards.is_enabled();
        // Reading the keys of a slot would wait for the script's own locks.
        let may_deadlock = || is_sharded || (self.running.has_locks() && server.speaks_cluster());
        let is_barred = spec.id == CommandId::Cluster
            && (args[1].eq_ignore_ascii_case(b"reset")
                || (cluster::reads_keys(args) && may_deadlock()));
        if spec.flags.contains(Flags::NOSCRIPT) || is_barred || mode_of(spec.id).is_none() {
            return Some("ERR This Redis command is not allowed from script".to_owned());
        }
        if let Err(refusal) = self.running.session.authorize(server, named, args, "lua") {
            let (_code, reason) = refusal.split_once(' ').unwrap_or_default();
            return Some(format!("ERR ACL failure in script: {reason}"));
        }
        if spec.group == Group::Stream
            && spec.flags.contains(Flags::BLOCKING)
            && may_wait(spec, args)
        {
            let name = spec.name;
            return Some(format!(
                "ERR {name} command is not allowed with BLOCK option from scripts"
            ));
        }
        if server.is_stale() && !spec.flags.contains(Flags::STALE) {
            return Some("ERR Can not execute the command on a stale replica".to_owned());
        }
        if is_sharded {
            let session = &mut *self.running.session;
            if let Err(refusal) = slots::route_in_script(server, session, spec, args) {
                return Some(refusal.to_owned());
            }
            self.database = session.database;
        }
        let writes = spec.is_write();
        if self.is_read_only && (writes || pubsub::published_by(spec.id).is_some()) {
            let refusal = "ERR Write commands are not allowed from read-only scripts.";
            return Some(refusal.to_owned());
        }
        if writes {
            if let Err(refusal) = crate::commands::quorum::check_write(server, spec) {
                return Some(refusal);
            }
            if let Some(refusal) = self.refusal
                && spec.flags.contains(Flags::DENYOOM)
            {
                return Some(refusal.to_owned());
            }
            self.refusal = None;
            self.running.session.mark_writer(server);
        }
        None
    }

    fn run(&mut self, named: Named, args: &[&[u8]], reply: &mut Reply<'_>) -> Result<(), Stop> {
        if named.spec.id == CommandId::Select {
            let count = self.running.server.instance.store.count();
            match connection::chosen_database(args[1], count) {
                Ok(number) => {
                    self.database = self.running.session.stored(number);
                    reply.ok();
                }
                Err(refusal) => reply.error(&refusal),
            }
            return Ok(());
        }
        if self.running.session.caching.tracking.is_some() && caching::reads(named.spec) {
            let keys = std::mem::take(&mut self.untracked).iter().copied();
            caching::remember(self.running.server, self.running.session, keys);
        }
        let step = Step {
            spec: named.spec,
            args,
            database: self.database,
        };
        self.running.call(step, reply)
    }
}

impl Host for ScriptHost<'_, '_, '_, '_, '_> {
    fn call(&mut self, args: &[&[u8]], protocol: Protocol, encoded: &mut Vec<u8>) -> bool {
        let bytes_max = self.running.turn.limits.output.hard_bytes;
        let mut reply = Reply::new(encoded, protocol).bounded(bytes_max);
        let spec = self.running.server.names.lookup(args[0]);
        let Some(spec) = spec.filter(|spec| spec.choose(args) != Chosen::Unknown) else {
            reply.error("ERR Unknown Redis command called from script");
            return true;
        };
        if !spec.accepts(args.len()) || matches!(spec.choose(args), Chosen::WrongArity(_)) {
            reply.error("ERR Wrong number of args calling Redis command from script");
            return true;
        }
        let named = Named::of(spec, args);
        if let Some(refusal) = self.refusal(named, args) {
            reply.error(&refusal);
            self.running.turn.timing.counts.rejected(named.number());
            return true;
        }
        if let Some(long) = spec.keys_in(args).find(|key| key.len() > KEY_BYTES_MAX) {
            data::refuse_long(long, &mut reply);
            return true;
        }
        let server = self.running.server;
        if server.monitors.is_active() && mode_of(spec.id) != Some(Mode::ServerQuery) {
            let number = self.running.session.number_of(self.database);
            server.monitors.show(number, "lua", args);
        }
        let begun = Instant::now();
        if let Some(bytes) = self.growth.excess(begun) {
            let bytes = bytes as usize;
            self.stop = Some(StoreError::TooLarge { bytes }.into());
            return false;
        }
        if let Err(stop) = self.run(named, args, &mut reply) {
            self.stop = Some(stop);
            return false;
        }
        if reply.is_cut() {
            reply.rewind(0);
            reply.error("ERR the reply is larger than client-output-buffer-limit allows");
        }
        let took = begun.elapsed();
        let turn = &mut *self.running.turn;
        turn.timing
            .counts
            .called(named.number(), took.as_nanos() as u64);
        let session = &self.running.session;
        let (logs, sender) = (&server.command_logs, (session.peer, &session.name[..]));
        logs.note_result(took, encoded.len(), args, sender);
        if encoded.first() == Some(&b'-') {
            turn.timing.counts.failed(named.number());
        }
        true
    }

    fn allows(&self, args: &[&[u8]]) -> Option<bool> {
        let spec = self.running.server.names.lookup(args.first()?);
        let spec = spec.filter(|spec| spec.accepts(args.len()))?;
        let user = &self.running.session.user.account.user;
        Some(user.check(Named::of(spec, args), args).is_ok())
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        let line = String::from_utf8_lossy(text);
        let client = self.running.session.id;
        match level {
            LogLevel::Debug | LogLevel::Verbose => tracing::debug!(client, %line, "script"),
            LogLevel::Notice => tracing::info!(client, %line, "script"),
            LogLevel::Warning => tracing::warn!(client, %line, "script"),
        }
    }
}

//! Runs the commands of a script.

use crate::commands::admission::{Script, ScriptDenial, UNKNOWN_IN_SCRIPT, admit};
use crate::commands::atomic::{AtomicRun, Stop};
use crate::commands::resolve;
use crate::commands::step::Request;
use std::time::Instant;
use tandem_proto::command::{Chosen, CommandId, Mode, Named};
use tandem_proto::reply::{Protocol, Reply};
use tandem_script::{Host, LogLevel, Permission};

/// The server's side of `redis.call` and the other callbacks of a script.
pub(super) struct ScriptHost<'h, 'r, 'q, 'l, 'd> {
    running: &'h mut AtomicRun<'r, 'q, 'l, 'd>,
    script: Script,
    /// The reply to `TIME`, which stands still while a script runs.
    time: Option<Vec<u8>>,
    /// The last error of a command, which the statistics have not counted yet.
    error: Option<Vec<u8>>,
    /// Why the script was stopped.
    pub(super) stop: Option<Stop>,
}

impl<'h, 'r, 'q, 'l, 'd> ScriptHost<'h, 'r, 'q, 'l, 'd> {
    pub(super) fn new(running: &'h mut AtomicRun<'r, 'q, 'l, 'd>, script: Script) -> Self {
        Self {
            running,
            script,
            time: None,
            error: None,
            stop: None,
        }
    }

    /// Whether all keys of the selected database are locked.
    pub(super) fn has_whole_database(&self) -> bool {
        self.running.check_whole(&[self.script.database]).is_ok()
    }

    fn run(&mut self, request: Request<'_>, reply: &mut Reply<'_>) -> Result<(), Stop> {
        if request.spec().id == CommandId::Select {
            match resolve::select(self.running.server, self.running.session, request.args[1]) {
                Ok(stored) => {
                    self.script.database = stored;
                    reply.ok();
                }
                Err(refusal) => reply.refusal(&refusal),
            }
            return Ok(());
        }
        let step = request.in_database(self.script.database);
        if step.spec.id != CommandId::Time {
            return self.running.call(step, reply);
        }
        if let Some(time) = &self.time {
            reply.raw(time);
        } else {
            self.running.call(step, reply)?;
            self.time = Some(reply.written().to_vec());
        }
        Ok(())
    }

    /// Counts the last error of a command, unless the script passes it on in `answer`, which is counted like any reply.
    pub(super) fn count_error(&mut self, answer: &[u8]) {
        if let Some(error) = self.error.take()
            && !answer.starts_with(error.trim_ascii_end())
        {
            self.running.server.stats.commands.answered_error(&error);
        }
    }

    fn admit_and_run(&mut self, args: &[&[u8]], protocol: Protocol, encoded: &mut Vec<u8>) -> bool {
        let bytes_max = self.running.turn.limits.output.hard_bytes;
        let mut reply = Reply::new(encoded, protocol).bounded(bytes_max);
        let server = self.running.server;
        let Some(spec) = server.names.lookup(args[0]) else {
            reply.refusal(&UNKNOWN_IN_SCRIPT);
            return true;
        };
        let request = Request::new(spec, args);
        let named = request.named;
        match admit(&mut self.running.context(), &mut self.script, request) {
            Ok(()) => {}
            Err(ScriptDenial::Invalid(refusal)) => {
                reply.refusal(&refusal);
                return true;
            }
            Err(ScriptDenial::Rejected(refusal)) => {
                reply.refusal(&refusal);
                self.running.turn.timing.counts.rejected(named.number());
                return true;
            }
        }
        if server.monitors.is_active() && spec.mode != Mode::ServerQuery {
            let number = self.running.session.number_of(self.script.database);
            server.monitors.show(number, "lua", args);
        }
        let begun = Instant::now();
        if let Err(stop) = self.run(request, &mut reply) {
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
        session.live.count_command();
        let logs = &server.command_logs;
        let sender = (session.peer, &session.name[..]);
        logs.note_result(took, encoded.len(), args, sender);
        if encoded.first() == Some(&b'-') {
            turn.timing.counts.failed(named.number());
        }
        true
    }
}

impl Host for ScriptHost<'_, '_, '_, '_, '_> {
    fn call(&mut self, args: &[&[u8]], protocol: Protocol, encoded: &mut Vec<u8>) -> bool {
        let continues = self.admit_and_run(args, protocol, encoded);
        if encoded.first() == Some(&b'-') {
            self.count_error(b"");
            self.error = Some(encoded.clone());
        }
        continues
    }

    fn permission(&self, args: &[&[u8]]) -> Permission {
        let Some(spec) = self.running.server.names.lookup(args[0]) else {
            return Permission::UnknownCommand;
        };
        match spec.choose(args) {
            Chosen::None | Chosen::One(_) if spec.accepts(args.len()) => {}
            Chosen::Unknown => return Permission::UnknownCommand,
            _ => return Permission::WrongArity,
        }
        let user = &self.running.session.user.account.user;
        if user.check(Named::of(spec, args), args).is_ok() {
            Permission::Granted
        } else {
            Permission::Denied
        }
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

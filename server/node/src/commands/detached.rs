//! Runs a long command on a document or filter on another thread, and without a lock.
//!
//! ```text
//! I/O thread     admit ─▶ begin                            admit again ─▶ lock, compare, commit ─▶ reply
//! other thread              └─▶ copy the key ─▶ execute ───────┘
//! ```
//!
//! If the key has changed meanwhile, a write begins again. Its last attempt runs under the lock, like any command.

use super::context::Context;
use super::data;
use super::flow::Flow;
use super::resolve::database;
use super::step::Step;
use super::waiters::serve_waiting;
use crate::notify::keyspace_events::Ran;
use crate::state::detached::{Circumstances, Detached, Outcome};
use crate::state::read_slots::Extent;
use crate::state::server::Server;
use std::sync::Arc;
use std::time::Instant;
use tandem_execute::{Env, Style, execute, visits_much_json};
use tandem_merge::{EffectWriter, Kind};
use tandem_proto::{CommandId, CommandSpec, Group, Protocol, Reply};
use tandem_store::hash::hash_key;
use tandem_store::{Access, StoreError};
use tokio::sync::oneshot;

/// Size of an argument or a document from which a command takes milliseconds.
const LONG_BYTES_MIN: usize = 256 << 10;
const ATTEMPTS_MAX: u8 = 3;
/// First byte of the dump of a document or filter.
const MODULE_DUMP: u8 = 7;

/// Whether a command is one that [`run`] has to examine.
#[inline]
pub(super) fn may_be_long(step: Step<'_>) -> bool {
    let Step { spec, args, .. } = step;
    match spec.id {
        CommandId::BfLoadChunk => has_long_argument(args),
        CommandId::Restore | CommandId::RestoreAsking => args[3].first() == Some(&MODULE_DUMP),
        CommandId::Dump => true,
        CommandId::JsonMSet => args.len() == 4,
        CommandId::JsonMGet => args.len() == 3,
        CommandId::JsonDebug => args.len() > 2,
        _ => spec.group == Group::Json && spec.only_key(args.len()) == Some(1),
    }
}

fn has_long_argument(args: &[&[u8]]) -> bool {
    args.iter().any(|word| word.len() >= LONG_BYTES_MIN)
}

/// Returns the index of the only key of a command that [may be long](may_be_long).
fn key_index(id: CommandId) -> usize {
    match id {
        CommandId::JsonDebug => 2,
        _ => 1,
    }
}

fn is_long(context: &Context<'_>, step: Step<'_>) -> Result<bool, StoreError> {
    let Step { spec, args, .. } = step;
    if has_long_argument(args) {
        return Ok(true);
    }
    if spec.group != Group::Json && spec.id != CommandId::Dump {
        return Ok(false);
    }
    let key = args[key_index(spec.id)];
    let database = database(context.server, step.database)?;
    let locked = database.lock_key(hash_key(key), key, Access::Any, context.turn.now)?;
    locked.read(|view| {
        if !view.present().is_some_and(|it| it.is_large(LONG_BYTES_MIN)) {
            return false;
        }
        let draft = view.draft();
        match spec.id {
            CommandId::Dump => draft.kind(key).is_some_and(Kind::is_module),
            id => visits_much_json(id, args, key, &draft),
        }
    })
}

/// Begins or ends an attempt at a command, or runs it here if it is short.
pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    let circumstances = Circumstances {
        database: step.database,
        concurrency: context.turn.concurrency,
        quorum_generation: context.turn.quorum.generation,
    };
    let mut attempts = 0;
    if let Some(mut last) = context.session.awaited.detached.take() {
        attempts = last.attempts;
        if last.circumstances == circumstances
            && let Ok(outcome) = last.outcome.try_recv()
            && let Some(flow) = finish(context, step, outcome, reply)?
        {
            return Ok(flow);
        }
    }
    if attempts == ATTEMPTS_MAX || !is_long(context, step)? {
        return data::run(context, step, reply).map(|()| Flow::Next);
    }
    let attempt = Attempt {
        spec: step.spec,
        words: step.args.iter().map(|word| word.to_vec()).collect(),
        circumstances,
        writer: context.turn.writer_tag,
        style: context.turn.style,
        random: context.turn.random.fork(),
        protocol: reply.protocol(),
        reply_bytes_max: reply.bytes_left(),
    };
    let (sender, outcome) = oneshot::channel();
    context.session.awaited.detached = Some(Box::new(Detached {
        attempts: attempts + 1,
        circumstances,
        outcome,
    }));
    let server = Arc::clone(context.server);
    Ok(Flow::RetryAfter(Box::pin(async move {
        let _slot = server.read_slots.take(Extent::Key).await;
        // A lasting error is reported by the attempt under the lock.
        if let Ok(outcome) = tokio::task::block_in_place(|| attempt.run(&server)) {
            drop(sender.send(outcome));
        }
        Vec::new()
    })))
}

/// Commits an attempt and writes its reply. Returns `None` if it is out of date.
fn finish(
    context: &mut Context<'_>,
    step: Step<'_>,
    outcome: Outcome,
    reply: &mut Reply<'_>,
) -> Result<Option<Flow>, StoreError> {
    let Context {
        server,
        session,
        turn,
    } = context;
    let Step { spec, args, .. } = step;
    let database = database(server, step.database)?;
    let key = args[key_index(spec.id)];
    let mut locked = database.lock_one(key, turn.now)?;
    // A read may show any moment since its request, but a cache must not get a value after its invalidation.
    let must_be_current = spec.is_write() || session.caching.tracking.is_some();
    if must_be_current && !locked.is_at(key, &outcome.version)? {
        return Ok(None);
    }
    let notifier = &server.frontend.notifier;
    let before = locked.read(|view| notifier.snapshot(spec, args, view))?;
    turn.effects = outcome.effects;
    data::commit(&mut locked, session, turn)?;
    if let Some(before) = before {
        let ran = Ran {
            database: step.database,
            spec,
            args,
            has_changed: !turn.effects.is_empty() && !outcome.has_only_repeats,
        };
        notifier.publish_if_read(locked.read(|view| ran.events(&before, view)));
    }
    serve_waiting(server, database, locked, turn);
    turn.traffic.hits += u64::from(!spec.is_write());
    // The statistics and the slow log include the time on the other thread.
    turn.timing.clock -= outcome.took;
    let Some(bytes) = outcome.reply else {
        return Ok(Some(Flow::Abort));
    };
    reply.raw(&bytes);
    Ok(Some(Flow::Next))
}

/// A command with all that it needs on another thread.
struct Attempt {
    spec: &'static CommandSpec,
    words: Vec<Vec<u8>>,
    circumstances: Circumstances,
    writer: u32,
    style: Style,
    random: fastrand::Rng,
    protocol: Protocol,
    reply_bytes_max: usize,
}

impl Attempt {
    fn run(mut self, server: &Server) -> Result<Outcome, StoreError> {
        let begun = Instant::now();
        let present = server.instance.clock.present();
        let mut draw = || self.random.u64(..);
        let mut env = Env {
            now: present.now,
            wall_ms: present.wall_ms,
            concurrency: self.circumstances.concurrency,
            writer: self.writer,
            style: self.style,
            random: &mut draw,
        };
        let mut bytes = Vec::new();
        let mut reply = Reply::new(&mut bytes, self.protocol).bounded(self.reply_bytes_max);
        let mut effects = EffectWriter::default();
        let mut has_only_repeats = false;
        let words = self.words;
        let name = &words[key_index(self.spec.id)];
        let key = database(server, self.circumstances.database)?.detach(name, present.now)?;
        let version = key.read(|mut draft| {
            let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            execute(self.spec, &args, &mut draft, &mut env, &mut reply);
            // The effects can take the memory of the arguments.
            drop(words);
            has_only_repeats = draft.has_only_repeats();
            draft.finish(&mut effects);
        })?;
        let is_complete = !reply.is_cut();
        Ok(Outcome {
            version,
            reply: is_complete.then_some(bytes),
            effects,
            has_only_repeats,
            took: begun.elapsed(),
        })
    }
}

//! Runs a long command on another thread, and without a lock: one on documents or a filter, or the removal of many
//! elements from the disk.
//!
//! ```text
//! I/O thread     admit ─▶ begin                            admit again ─▶ lock, compare, commit ─▶ reply
//! other thread              └─▶ copy the keys ─▶ execute ──────┘
//! ```
//!
//! If a key has changed meanwhile, a write begins again. Its last attempt runs under the lock, like any command. For a
//! removal that is the second one, which gets the pages that the first has read.

use super::context::Context;
use super::data;
use super::flow::Flow;
use super::resolve::database;
use super::step::Step;
use super::waiters::serve_waiting;
use crate::notify::keyspace_events::Ran;
use crate::state::detached::{Attempted, Circumstances, Detached, Outcome};
use crate::state::read_slots::Extent;
use crate::state::server::Server;
use std::iter::StepBy;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;
use tandem_execute::{
    Env, Style, execute, may_remove_many, removes_many_from_disk, visits_much_json,
};
use tandem_merge::{EffectWriter, Kind, Stamp};
use tandem_proto::{CommandId, CommandSpec, Group, Protocol, Reply};
use tandem_store::database::DetachedKeys;
use tandem_store::hash::hash_key;
use tandem_store::loading;
use tandem_store::tree::PageSupply;
use tandem_store::{Access, Database, Locked, StoreError};
use tokio::sync::oneshot;

/// Size of an argument or a document from which a command takes milliseconds.
const LONG_BYTES_MIN: usize = 256 << 10;
const ATTEMPTS_MAX: u8 = 3;
/// Most keys of a command that runs on a copy. Small documents share no memory with their copies.
const KEYS_MAX: usize = 64;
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
        id if may_remove_many(id, args) => true,
        CommandId::JsonMSet => args.len() % 3 == 1 && args.len() / 3 <= KEYS_MAX,
        CommandId::JsonMGet => args.len() - 2 <= KEYS_MAX,
        CommandId::JsonDebug => args.len() > 2,
        _ => spec.group == Group::Json && spec.only_key(args.len()) == Some(1),
    }
}

fn has_long_argument(args: &[&[u8]]) -> bool {
    args.iter().any(|word| word.len() >= LONG_BYTES_MIN)
}

/// Returns the indexes of the keys among the `count` words of a command that [may be long](may_be_long).
fn key_indexes(id: CommandId, count: usize) -> StepBy<Range<usize>> {
    match id {
        CommandId::JsonMSet => (1..count).step_by(3),
        CommandId::JsonMGet => (1..count - 1).step_by(1),
        CommandId::JsonDebug => (2..3).step_by(1),
        _ => (1..2).step_by(1),
    }
}

/// Locks keys. A single one leaves its stripe to others while it is read from the disk.
fn lock<'d>(database: &'d Database, keys: &[&[u8]], now: Stamp) -> Result<Locked<'d>, StoreError> {
    match keys {
        [key] => database.lock_one(key, now),
        _ => database.lock_keys(keys.iter().copied(), now),
    }
}

fn is_long(context: &Context<'_>, step: Step<'_>) -> Result<bool, StoreError> {
    let Step { spec, args, .. } = step;
    if has_long_argument(args) {
        return Ok(true);
    }
    if spec.group != Group::Json && spec.id != CommandId::Dump && !may_remove_many(spec.id, args) {
        return Ok(false);
    }
    for at in key_indexes(spec.id, args.len()) {
        if is_long_on_key(context, step, at)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a command visits much of the key at this index.
fn is_long_on_key(context: &Context<'_>, step: Step<'_>, at: usize) -> Result<bool, StoreError> {
    let Step { spec, args, .. } = step;
    let key = args[at];
    let database = database(context.server, step.database)?;
    context.server.instance.prepare_write(database);
    let locked = database.lock_key(hash_key(key), key, Access::Any, context.turn.now)?;
    locked.read(|view| {
        if !view.present().is_some_and(|it| it.is_large(LONG_BYTES_MIN)) {
            return false;
        }
        let draft = view.draft();
        let visits_much = |words: &[&[u8]]| visits_much_json(spec.id, words, key, &draft);
        match spec.id {
            CommandId::Dump => draft.kind(key).is_some_and(Kind::is_module),
            id if may_remove_many(id, args) => removes_many_from_disk(id, args, &draft),
            // The same command with only this key.
            CommandId::JsonMGet => visits_much(&[args[0], key, args[args.len() - 1]]),
            CommandId::JsonMSet => visits_much(&[args[0], key, args[at + 1], args[at + 2]]),
            _ => visits_much(args),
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
        let Attempted { outcome, mut pages } = last.attempted.try_recv().unwrap_or_default();
        if last.circumstances == circumstances
            && let Some(outcome) = outcome
            && let Some(flow) = finish(context, step, outcome, &mut pages, reply)?
        {
            return Ok(flow);
        }
        if may_remove_many(step.spec.id, step.args) {
            return pages
                .serve(|| data::run(context, step, reply))
                .map(|()| Flow::Next);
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
    let cells = &database(context.server, step.database)?.cells;
    let load_bytes_max = match key_indexes(step.spec.id, step.args.len()).len() {
        1 => cells.key_load_bytes_max(),
        _ => cells.keys_load_bytes_max(),
    };
    let (sender, attempted) = oneshot::channel();
    context.session.awaited.detached = Some(Box::new(Detached {
        attempts: attempts + 1,
        circumstances,
        attempted,
    }));
    let server = Arc::clone(context.server);
    Ok(Flow::RetryAfter(Box::pin(async move {
        let _slot = server.read_slots.take(Extent::Key).await;
        let run = || loading::within(load_bytes_max, || attempt.run(&server))?;
        let (outcome, pages) = tokio::task::block_in_place(|| PageSupply::fill(run));
        // A lasting error is reported by the attempt under the lock.
        let outcome = outcome.ok().flatten();
        drop(sender.send(Attempted { outcome, pages }));
        Vec::new()
    })))
}

/// Commits an attempt and writes its reply. Returns `None` if it is out of date.
fn finish(
    context: &mut Context<'_>,
    step: Step<'_>,
    outcome: Outcome,
    pages: &mut PageSupply,
    reply: &mut Reply<'_>,
) -> Result<Option<Flow>, StoreError> {
    let Context {
        server,
        session,
        turn,
    } = context;
    let Step { spec, args, .. } = step;
    let database = database(server, step.database)?;
    let indexes = key_indexes(spec.id, args.len());
    let keys: Vec<&[u8]> = indexes.map(|at| args[at]).collect();
    let mut locked = lock(database, &keys, turn.now)?;
    // A read may show any moment since its request, but a cache must not get a value after its invalidation.
    let must_be_current = spec.is_write() || session.caching.tracking.is_some();
    if must_be_current && !locked.is_at(&keys, &outcome.version)? {
        return Ok(None);
    }
    // Otherwise the commit would copy each node that it changes.
    drop(outcome.version);
    *pages = PageSupply::default();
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
    /// Copies the keys. Returns `None` if one of several has another type, because a long string would be copied in
    /// full.
    fn copy(&self, server: &Server, now: Stamp) -> Result<Option<DetachedKeys>, StoreError> {
        let indexes = key_indexes(self.spec.id, self.words.len());
        let keys: Vec<&[u8]> = indexes.map(|at| self.words[at].as_slice()).collect();
        let database = database(server, self.circumstances.database)?;
        let locked = lock(database, &keys, now)?;
        let has_other_type = locked.read(|view| {
            let draft = view.draft();
            let mut kinds = keys.iter().filter_map(|key| draft.kind(key));
            kinds.any(|kind| !kind.is_module())
        })?;
        if has_other_type && keys.len() > 1 {
            return Ok(None);
        }
        locked.detach(&keys).map(Some)
    }

    fn run(mut self, server: &Server) -> Result<Option<Outcome>, StoreError> {
        let begun = Instant::now();
        let present = server.instance.clock.present();
        let Some(copy) = self.copy(server, present.now)? else {
            return Ok(None);
        };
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
        let version = copy.read(|mut draft| {
            let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            execute(self.spec, &args, &mut draft, &mut env, &mut reply);
            // The effects can take the memory of the arguments.
            drop(words);
            has_only_repeats = draft.has_only_repeats();
            draft.finish(&mut effects);
        })?;
        let is_complete = !reply.is_cut();
        Ok(Some(Outcome {
            version,
            reply: is_complete.then_some(bytes),
            effects,
            has_only_repeats,
            took: begun.elapsed(),
        }))
    }
}

//! Commands on keys: lock, execute, commit.

use super::context::Context;
use super::memory;
use super::resolve::{OUT_OF_RANGE, Transfer, database};
use super::step::Step;
use super::waiters::serve_waiting;
use crate::notify::keyspace_events::{KeyStates, Notifier, Ran, transfer};
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tandem_execute::{
    CopyRequest, Env, LargeGroup, copy_across, execute, fast, keys_by_content, needs_only_outlines,
};
use tandem_merge::{EffectWriter, Stamp};
use tandem_proto::StoredDatabase;
use tandem_proto::command::{CommandId, CommandSpec};
use tandem_proto::reply::Reply;
use tandem_store::hash::hash_key;
use tandem_store::loading::{self, LoadsTooMuch};
use tandem_store::{Access, Database, Locked, LockedView, Receipt, StoreError};

/// Number of bytes read or written above which a command does not count as quick.
const QUICK_BYTES_MAX: usize = 64 << 10;
/// Number of arguments above which a command does not count as quick.
const QUICK_ARGS_MAX: usize = 64;
/// Number of keys whose draft is small in any case.
const DRAFTED_KEYS_MAX: usize = 1_024;

/// Returns what a command with `count` words probably does with its key. Keyspace events depend on the old value.
/// The fast path declines forms such as `SET k v NX GET`, whose key is then locked again and read.
#[inline]
pub(crate) fn access(server: &Server, spec: &CommandSpec, count: usize) -> Access {
    use CommandId::{PSetEx, PkSetExAt, Set, SetEx};
    let replaces = matches!(
        (spec.id, count),
        (Set, 3 | 5) | (SetEx | PSetEx | PkSetExAt, _)
    );
    if replaces && !server.frontend.notifier.is_on() {
        Access::Replace
    } else {
        Access::Any
    }
}

/// Runs a command on its keys.
#[inline]
pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let server = context.server;
    let session = &mut *context.session;
    let turn = &mut *context.turn;
    let Step { spec, args, .. } = step;
    let database = database(server, step.database)?;
    if turn.concurrency.is_possible() && spec.is_write() {
        server.instance.prepare_write(database);
    }
    let Some(key) = spec.only_key(args.len()).map(|at| args[at]) else {
        return several(context, database, step, reply);
    };
    let hash = turn.lookup.hash.unwrap_or_else(|| hash_key(key));
    let mut locked = database.lock_key(hash, key, access(server, spec, args.len()), turn.now)?;
    turn.effects.clear();
    let notifier = &server.frontend.notifier;
    let mut before = None;
    let start = reply.written().len();
    let mut has_only_repeats = false;
    let has_run = locked.read(|view| {
        before = notifier.snapshot(spec, args, view);
        let object = view.present();
        if !spec.is_write() {
            let counter = if object.is_some() {
                &mut turn.traffic.hits
            } else {
                &mut turn.traffic.misses
            };
            *counter += 1;
        }
        let random = &mut turn.random;
        let mut draw = || random.u64(..);
        let mut env = Env {
            now: view.now(),
            wall_ms: turn.wall_ms,
            concurrency: turn.concurrency,
            writer: turn.writer_tag,
            style: turn.style,
            random: &mut draw,
        };
        let own = view.own();
        let origins = view.origins();
        let effects = &mut turn.effects;
        if fast(spec, args, object, own, origins, &mut env, effects, reply) {
            let bytes = reply.written().len() - start + effects.bytes().len();
            let is_small = bytes < QUICK_BYTES_MAX && args.len() <= QUICK_ARGS_MAX;
            turn.timing.is_quick = is_small && !locked.has_waited();
        } else if matches!(spec.id, CommandId::Move | CommandId::XGroup) || locked.is_unread() {
            // The command also locks a key in another database, may write several records, or needs the value.
            return Ok(false);
        } else {
            let mut draft = view.draft();
            let bytes_max = database.cells.key_load_bytes_max();
            loading::within(bytes_max, || {
                execute(spec, args, &mut draft, &mut env, reply);
            })?;
            has_only_repeats = draft.has_only_repeats();
            draft.finish(effects);
        }
        Ok::<_, LoadsTooMuch>(true)
    })??;
    if !has_run {
        drop(locked);
        return several(context, database, step, reply);
    }
    let receipt = match locked.commit(&turn.effects) {
        // The removal does not fit in one record.
        Err(StoreError::TooLarge { .. }) if is_removal(spec.id) => {
            drop(locked);
            reply.rewind(start);
            return several(context, database, step, reply);
        }
        receipt => receipt?,
    };
    if let Some(before) = before {
        let ran = Ran {
            database: locked.number(),
            spec,
            args,
            has_changed: receipt.is_some() && !has_only_repeats,
        };
        notifier.publish_if_read(locked.read(|view| ran.events(&before, view)));
    }
    if let Some(receipt) = receipt {
        note(locked.number(), &receipt, session, turn);
        if locked.has_ready() {
            serve_waiting(server, database, locked.widen(), turn);
        }
    }
    Ok(())
}

fn is_removal(id: CommandId) -> bool {
    matches!(id, CommandId::Del | CommandId::Unlink | CommandId::DelEx)
}

/// Registers a write: the log is written at the end of the turn, and replies wait for that.
#[inline]
pub(super) fn note(
    number: StoredDatabase,
    receipt: &Receipt,
    session: &mut Session,
    turn: &mut Turn,
) {
    session.awaited.writes.note(number, receipt);
    turn.wrote(number, receipt);
}

/// Commits the effects in `turn.effects` and registers the write.
#[inline]
pub(super) fn commit(
    locked: &mut Locked<'_>,
    session: &mut Session,
    turn: &mut Turn,
) -> Result<(), StoreError> {
    if let Some(receipt) = locked.commit(&turn.effects)? {
        note(locked.number(), &receipt, session, turn);
    }
    Ok(())
}

/// Also locks keys that depend on the contents of other keys: `SORT BY weight_*`.
fn lock_by_content<'d>(
    database: &'d Arc<Database>,
    mut locked: Locked<'d>,
    spec: &CommandSpec,
    args: &[&[u8]],
) -> Result<Locked<'d>, StoreError> {
    let mut named: Vec<Vec<u8>> = Vec::new();
    loop {
        let now = locked.now();
        let find = || locked.read(|view| keys_by_content(spec, args, &view.draft()));
        let more = loading::within(database.cells.key_load_bytes_max(), find)??;
        let Some(more) = more else {
            drop(locked);
            return Ok(database.lock_all(now));
        };
        if locked.reach_all(&more)? {
            return Ok(locked);
        }
        // The contents may change meanwhile. Keys that were found before remain locked, so that the
        // loop ends.
        named.extend(more);
        drop(locked);
        let keys = spec.keys_in(args).chain(named.iter().map(Vec::as_slice));
        locked = database.lock_keys(keys, now)?;
    }
}

/// Runs a command on locked keys. `turn.effects` contains the writes to be committed. Returns whether they
/// change anything for clients.
pub(super) fn run_on(
    view: &LockedView<'_, '_>,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
    turn: &mut Turn,
) -> Result<bool, LoadsTooMuch> {
    turn.effects.clear();
    let (now, mut draft) = (view.now(), view.draft());
    let random = &mut turn.random;
    let mut draw = || random.u64(..);
    let mut env = Env {
        now,
        wall_ms: turn.wall_ms,
        concurrency: turn.concurrency,
        writer: turn.writer_tag,
        style: turn.style,
        random: &mut draw,
    };
    let is_sort = matches!(spec.id, CommandId::Sort | CommandId::SortRo);
    let bytes_max = if is_sort || spec.keys_in(args).nth(1).is_some() {
        view.reply_bytes_max()
    } else {
        usize::MAX
    };
    let run = |reply: &mut Reply<'_>| execute(spec, args, &mut draft, &mut env, reply);
    loading::within(view.keys_load_bytes_max(), || reply.within(bytes_max, run))?
        .ok_or(LoadsTooMuch { bytes_max })?;
    let has_only_repeats = draft.has_only_repeats();
    draft.finish(&mut turn.effects);
    Ok(!turn.effects.is_empty() && !has_only_repeats)
}

/// Returns the state of the keys for keyspace events, within the limit of the command.
pub(super) fn snapshot(
    notifier: &Notifier,
    Step { spec, args, .. }: Step<'_>,
    view: &LockedView<'_, '_>,
) -> Result<Option<KeyStates>, LoadsTooMuch> {
    loading::within(view.keys_load_bytes_max(), || {
        notifier.snapshot(spec, args, view)
    })
}

/// Returns the number of keys of a command that writes to all of them, if they can be many. Otherwise returns 0.
#[inline]
pub(super) fn many_written_keys(Step { spec, args, .. }: Step<'_>) -> usize {
    use CommandId::{Del, JsonMSet, MSet, MSetEx, MSetNx, Unlink};
    let writes_all = matches!(spec.id, Del | Unlink | MSet | MSetNx | MSetEx | JsonMSet);
    if writes_all && args.len() > DRAFTED_KEYS_MAX {
        spec.keys_in(args).count()
    } else {
        0
    }
}

/// Like [`run_on`] for `DEL`. It takes a draft for a few keys at a time, which is far larger than their effects.
fn remove_many(
    view: &LockedView<'_, '_>,
    keys: &[&[u8]],
    reply: &mut Reply<'_>,
    turn: &mut Turn,
) -> bool {
    turn.effects.clear();
    let mut removed = HashSet::new();
    for part in keys.chunks(DRAFTED_KEYS_MAX) {
        let mut draft = view.draft();
        draft.set_concurrency(turn.concurrency);
        for key in part {
            if !removed.contains(key) && draft.delete(key) {
                removed.insert(*key);
            }
        }
        draft.finish(&mut turn.effects);
    }
    reply.integer(removed.len() as i64);
    !removed.is_empty()
}

fn several(
    context: &mut Context<'_>,
    database: &Arc<Database>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let server = context.server;
    let session = &mut *context.session;
    let turn = &mut *context.turn;
    let Step { spec, args, .. } = step;
    if memory::is_about_server(spec.id, args) {
        memory::run(server, args, reply);
        return Ok(());
    }
    if let Some(Transfer { request, target }) = Transfer::of(server, session, step) {
        let Some(target) = target else {
            reply.refusal(&OUT_OF_RANGE);
            return Ok(());
        };
        return copy_between(context, &request, target, reply);
    }
    let keys = || spec.keys_in(args);
    let locked = database.lock_keys(keys(), turn.now)?;
    let mut locked = lock_by_content(database, locked, spec, args)?;
    let notifier = &server.frontend.notifier;
    let mut has_changed = true;
    locked.show_outlines(needs_only_outlines(spec.id, args));
    let (before, large) = locked.read(|view| {
        let before = snapshot(notifier, step, view)?;
        let large = LargeGroup::destroyed_by(spec.id, args, &view.draft());
        if matches!(spec.id, CommandId::Del | CommandId::Unlink) && args.len() > DRAFTED_KEYS_MAX {
            has_changed = remove_many(view, &args[1..], reply, turn);
        } else if large.is_none() {
            view.admit_written_keys(many_written_keys(step))?;
            has_changed = run_on(view, spec, args, reply, turn)?;
        }
        Ok::<_, StoreError>((before, large))
    })??;
    if let Some(group) = &large {
        destroy_in_parts(database, &mut locked, group, session, turn)?;
        reply.integer(1);
    }
    let ran = Ran {
        database: locked.number(),
        spec,
        args,
        has_changed,
    };
    match commit(&mut locked, session, turn) {
        Err(StoreError::TooLarge { .. }) if is_removal(spec.id) => {
            remove_in_parts(&mut locked, keys(), session, turn)?;
        }
        done => done?,
    }
    if let Some(before) = before {
        notifier.publish_if_read(locked.read(|view| ran.events(&before, view)));
    }
    locked.show_outlines(false);
    serve_waiting(server, database, locked, turn);
    Ok(())
}

/// Runs `XGROUP DESTROY` in several records.
fn destroy_in_parts(
    database: &Database,
    locked: &mut Locked<'_>,
    group: &LargeGroup<'_>,
    session: &mut Session,
    turn: &mut Turn,
) -> Result<(), StoreError> {
    loop {
        ((), turn.effects) = locked.draft(|draft| group.remove_part(draft))?;
        if turn.effects.is_empty() {
            return Ok(());
        }
        commit(locked, session, turn)?;
        // Otherwise the log's buffer would hold all of them.
        database.flush_all()?;
    }
}

/// Removes the counters of these keys, in several records if necessary.
fn remove_in_batches<'k>(
    locked: &mut Locked<'_>,
    keys: impl Iterator<Item = &'k [u8]>,
    session: &mut Session,
    turn: &mut Turn,
) -> Result<(), StoreError> {
    if let Some(receipt) = locked.remove_in_batches(keys.map(|key| (key, Stamp::MAX)))? {
        note(locked.number(), &receipt, session, turn);
    }
    Ok(())
}

/// Runs a `DEL` that does not fit in one record: counters first, then key by key.
fn remove_in_parts<'k>(
    locked: &mut Locked<'_>,
    keys: impl Iterator<Item = &'k [u8]> + Clone,
    session: &mut Session,
    turn: &mut Turn,
) -> Result<(), StoreError> {
    remove_in_batches(locked, keys.clone(), session, turn)?;
    for key in keys {
        ((), turn.effects) = locked.draft(|draft| draft.sweep(key))?;
        commit(locked, session, turn)?;
    }
    Ok(())
}

/// Runs `COPY` or `MOVE` into another database. `MOVE` is a joint write to both.
fn copy_between(
    context: &mut Context<'_>,
    request: &CopyRequest<'_>,
    target: StoredDatabase,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let server = context.server;
    let session = &mut *context.session;
    let turn = &mut *context.turn;
    let from = database(server, session.database)?;
    let to = database(server, target)?;
    server.instance.prepare_write(to);
    // Databases are locked in the order of their numbers to prevent deadlocks.
    let (mut source, mut into) = if session.database < target {
        let source = from.lock_one(request.source, turn.now)?;
        (source, to.lock_one(request.target, turn.now)?)
    } else {
        let into = to.lock_one(request.target, turn.now)?;
        (from.lock_one(request.source, turn.now)?, into)
    };
    let (mut copy, mut removal) = (EffectWriter::default(), EffectWriter::default());
    let kinds = Locked::read_all([&source, &into].into_iter(), |views| {
        let mut read = views[0].draft();
        let mut write = views[1].draft();
        read.set_concurrency(turn.concurrency);
        write.set_concurrency(turn.concurrency);
        let kinds = [write.kind(request.target), read.kind(request.source)];
        copy_across(request, &mut read, &mut write, reply);
        write.finish(&mut copy);
        read.finish(&mut removal);
        kinds
    })?;
    let mut parts = [(&mut into, &copy), (&mut source, &removal)];
    Locked::commit_jointly(&mut parts, |number, receipt| {
        note(number, receipt, session, turn);
    })?;
    if !copy.is_empty() {
        let events = transfer(request, session.database, target, kinds);
        server.frontend.notifier.publish(events);
    }
    drop(source);
    serve_waiting(server, to, into, turn);
    Ok(())
}

/// Adds the statistics of a turn to those of the server.
pub fn flush_stats(server: &Server, turn: &mut Turn) {
    let (stats, traffic) = (&server.stats, std::mem::take(&mut turn.traffic));
    stats.hits.fetch_add(traffic.hits, Ordering::Relaxed);
    stats.misses.fetch_add(traffic.misses, Ordering::Relaxed);
    let (input, output) = (&stats.input_bytes, &stats.output_bytes);
    input.fetch_add(traffic.input_bytes, Ordering::Relaxed);
    output.fetch_add(traffic.output_bytes, Ordering::Relaxed);
}

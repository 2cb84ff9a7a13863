//! Atomic execution for `EXEC` and scripts. The commands run in isolation and write one record per database, jointly.
//!
//! ```text
//! steps ─ needs ─▶ lock ─▶ run each on drafts ─▶ commit ─▶ messages, events, blocked clients
//!                   ▲              │
//!                   └── whole ◀────┘ a script needs a key that is not locked: restart
//! ```

mod by_database;
mod growth;
mod locks;
mod outbox;
mod overlay;
mod step;

pub(super) use locks::{Needs, has_dynamic_keys};

use super::context::Context;
use super::data::{many_written_keys, note};
use super::flow::Flow;
use super::resolve::{Transfer, database, flushed_by};
use super::step::{Request, Step};
use super::{caching, keyspace, memory, uses};
use crate::state::server::Server;
use crate::state::session::{Session, Watches};
use crate::state::turn::Turn;
use by_database::ByDatabase;
use growth::Growth;
use outbox::Outgoing;
use overlay::Overlay;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use step::{copy_step, events_of};
use tandem_execute::{Env, execute, needs_only_outlines};
use tandem_instance::base::publication::Topic;
use tandem_merge::record::TooLarge;
use tandem_merge::{Draft, EffectWriter};
use tandem_proto::StoredDatabase;
use tandem_proto::command::{CommandId, Mode, Rules};
use tandem_proto::reply::{Protocol, Reply};
use tandem_store::{Locked, LockedView, StoreError, loading};

/// Number of commands of a transaction between two checks of its memory.
const STEPS_PER_CHECK: usize = 4;

/// Outcome of an atomic run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// All commands ran, and their writes are committed.
    Done,
    /// A watched key was modified, so no command ran.
    Changed,
    /// A script exceeded the busy threshold. Nothing was written.
    Slow,
}

/// Reason why a run stops early.
#[derive(Debug)]
pub(super) enum Stop {
    /// The store failed.
    Failed(StoreError),
    /// A script needs keys that are not locked.
    Reach(Box<Needs<'static>>),
    /// A script reached its time limit.
    Slow,
}

impl From<StoreError> for Stop {
    fn from(error: StoreError) -> Self {
        Self::Failed(error)
    }
}

/// Runs a script, or a command that manages scripts.
pub(super) type RunScript =
    fn(&mut AtomicRun<'_, '_, '_, '_>, Step<'_>, &mut Reply<'_>) -> Result<(), Stop>;

/// Commands that run atomically.
pub(super) struct AtomicBatch<'q> {
    pub(super) steps: &'q [Step<'q>],
    pub(super) watched: &'q Watches,
    /// Locks that are needed in addition to the keys of the commands.
    pub(super) needs: Needs<'q>,
    /// Whether the commands belong to a transaction, in which case this module updates their statistics.
    pub(super) is_transaction: bool,
}

/// Encoded replies by step index.
type Answers = BTreeMap<usize, Vec<u8>>;

/// Runs commands atomically and writes a reply for each.
pub(super) fn run(
    context: &mut Context<'_>,
    bundle: AtomicBatch<'_>,
    run_script: RunScript,
    reply: &mut Reply<'_>,
) -> Result<Outcome, StoreError> {
    let server = context.server;
    let AtomicBatch {
        steps,
        watched,
        mut needs,
        is_transaction,
    } = bundle;
    for step in steps {
        needs.add(*step, server, context.session);
    }
    for (database, key) in watched.keys() {
        needs.add_key(*database, key);
    }
    needs.sort();
    let answers = answer_server_queries(context, steps, reply.protocol())?;
    let start = reply.written().len();
    // A script without keys selects its slot again in each run.
    let slot = context.session.route.hash_slot;
    let may_write = (steps.iter()).any(|it| it.spec.is_write() || it.spec.mode == Mode::Script);
    let (mut locks, written, outbox) = loop {
        let locks = lock(server, (&needs, may_write), context.turn)?;
        let ran = Locked::read_all(locks.iter().map(|(_, locked)| locked), |views| {
            if is_changed(server, watched, views) {
                return Ok(None);
            }
            if let Some(partition) = needs.departed(server) {
                return Err(StoreError::Moved(partition).into());
            }
            let mut drafts = ByDatabase::default();
            for view in views {
                let mut draft = view.draft();
                draft.set_concurrency(context.turn.concurrency);
                drafts.push(view.number(), draft);
            }
            let mut running = AtomicRun {
                server,
                session: context.session,
                turn: context.turn,
                needs: &needs,
                drafts,
                views,
                outbox: Vec::new(),
                growth: Growth::default(),
                is_transaction,
            };
            let limits = views.iter().map(LockedView::keys_load_bytes_max);
            let run_all = || running.run_all(steps, &answers, run_script, reply);
            loading::within(limits.min().unwrap_or(usize::MAX), run_all)
                .map_err(StoreError::from)??;
            Ok(Some((
                finish(running.drafts, &mut running.turn.effects),
                running.outbox,
            )))
        })?;
        let (written, outbox) = match ran {
            Ok(Some(output)) => output,
            Ok(None) => return Ok(Outcome::Changed),
            Err(Stop::Failed(error)) => return Err(error),
            Err(Stop::Slow) => {
                context.session.route.hash_slot = slot;
                return Ok(Outcome::Slow);
            }
            Err(Stop::Reach(more)) => {
                reply.rewind(start);
                needs.extend(&more);
                context.session.route.hash_slot = slot;
                continue;
            }
        };
        break (locks, written, outbox);
    };
    // The drafts are those of the locked databases, the highest first.
    let parts = locks.iter_mut().zip(written.iter().rev());
    let mut parts: SmallVec<_, 1> = parts
        .map(|((_, locked), effects)| (locked, effects))
        .collect();
    Locked::commit_jointly(&mut parts, |number, receipt| {
        note(number, receipt, context.session, context.turn);
    })?;
    drop(parts);
    if let Some(buffer) = written.into_iter().next() {
        context.turn.effects = buffer;
    }
    for outgoing in &outbox {
        outgoing.send(server);
    }
    // Descending order: serving blocked clients may relock a database, which is safe only for the highest one held.
    while let Some((number, locked)) = locks.pop() {
        super::waiters::serve_waiting(server, database(server, number)?, locked, context.turn);
    }
    Ok(Outcome::Done)
}

/// Whether a watched key was modified, or its partition has left. A flushed or expired key is detected by its absence.
fn is_changed(server: &Server, watched: &Watches, views: &[LockedView<'_, '_>]) -> bool {
    watched.iter().any(|((database, key), watch)| {
        let differs = |view: &LockedView<'_, '_>| view.is_shown(key) != watch.was_shown;
        let has_left =
            !server.instance.shards.shows(*database) || server.stay_of(*database) != watch.stay;
        has_left
            || view_of(views, *database).is_some_and(differs)
            || watch.changed.load(Ordering::Relaxed)
    })
}

/// Locks databases in order of their number.
fn lock<'s>(
    server: &'s Arc<Server>,
    (needs, may_write): (&Needs<'_>, bool),
    turn: &Turn,
) -> Result<ByDatabase<Locked<'s>>, StoreError> {
    // Opening a database waits for a change of role, which waits for the stripes.
    for (number, _) in needs.0.iter() {
        let database = database(server, number)?;
        if may_write {
            server.instance.prepare_write(database);
        }
    }
    let mut locks = ByDatabase::default();
    for (number, need) in needs.0.iter() {
        let database = database(server, number)?;
        let locked = if need.whole {
            let mut locked = database.lock_all(turn.now);
            // This comes first, because it may unload other keys.
            locked.load_first(&need.keys)?;
            if need.flushed {
                locked.load_contributors()?;
            }
            locked
        } else {
            database.lock_keys(need.keys.iter().copied(), turn.now)?
        };
        locks.push(number, locked);
    }
    Ok(locks)
}

fn view_of<'a, 'v, 'd>(
    views: &'a [LockedView<'v, 'd>],
    database: StoredDatabase,
) -> Option<&'a LockedView<'v, 'd>> {
    views.iter().find(|view| view.number() == database)
}

/// Returns the effects of the draft of each database, the highest first. `buffer` is used again for them.
fn finish(
    mut drafts: ByDatabase<Draft<'_>>,
    buffer: &mut EffectWriter,
) -> SmallVec<EffectWriter, 1> {
    let mut written = SmallVec::new();
    while let Some((_, draft)) = drafts.pop() {
        let mut effects = std::mem::take(buffer);
        effects.clear();
        draft.finish(&mut effects);
        written.push(effects);
    }
    written
}

/// Answers the commands that query the server, before any lock is taken.
fn answer_server_queries(
    context: &mut Context<'_>,
    steps: &[Step<'_>],
    protocol: Protocol,
) -> Result<Answers, StoreError> {
    let mut answers = Answers::new();
    for (at, step) in steps.iter().enumerate() {
        if step.spec.mode == Mode::ServerQuery {
            let mut bytes = Vec::new();
            let mut reply = Reply::new(&mut bytes, protocol);
            query_server(context, *step, &mut reply)?;
            answers.insert(at, bytes);
        }
    }
    Ok(answers)
}

fn query_server(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let server = context.server;
    let id = step.spec.id;
    let args = step.args;
    match id {
        _ if id == CommandId::Role || step.spec.rules.contains(Rules::CHANGES_ROLE) => {
            // The job has not begun.
            if let Flow::Spawn(_) = super::replication::run(server, id, args, true, reply) {
                reply.error("ERR this change of the role has to ask other servers; send it outside of a transaction");
            }
        }
        CommandId::LastSave | CommandId::BgSave | CommandId::BgRewriteAof => {
            super::saving::run(server, id, args, reply);
        }
        CommandId::Compact => super::compact::run_in_transaction(server, args, reply),
        CommandId::Wait | CommandId::WaitAof | CommandId::WaitSites => {
            super::wait::count_now(server, context.session, id, args, reply);
        }
        _ => {
            super::admin::run(context, step, reply)?;
        }
    }
    Ok(())
}

/// State of an atomic run.
pub(super) struct AtomicRun<'r, 'q, 'l, 'd> {
    pub(super) server: &'r Arc<Server>,
    pub(super) session: &'r mut Session,
    pub(super) turn: &'r mut Turn,
    needs: &'r Needs<'q>,
    views: &'l [LockedView<'l, 'd>],
    drafts: ByDatabase<Draft<'l>>,
    outbox: Vec<Outgoing>,
    growth: Growth,
    is_transaction: bool,
}

impl AtomicRun<'_, '_, '_, '_> {
    /// Lends the state on which the commands run.
    pub(super) fn context(&mut self) -> Context<'_> {
        Context {
            server: self.server,
            session: self.session,
            turn: self.turn,
        }
    }

    /// Whether any key or database is locked.
    pub(super) fn has_locks(&self) -> bool {
        self.needs.used().next().is_some()
    }

    fn run_all(
        &mut self,
        steps: &[Step<'_>],
        answers: &Answers,
        run_script: RunScript,
        reply: &mut Reply<'_>,
    ) -> Result<(), Stop> {
        for (at, step) in steps.iter().enumerate() {
            let start = reply.written().len();
            match answers.get(&at) {
                Some(answer) => reply.raw(answer),
                None if step.spec.mode == Mode::Script => {
                    run_script(self, *step, reply)?;
                }
                None => {
                    if at % STEPS_PER_CHECK == STEPS_PER_CHECK - 1 {
                        self.check_growth()?;
                    }
                    self.run_step(*step, reply)?;
                }
            }
            if self.is_transaction {
                self.account(*step, &reply.written()[start..]);
            }
        }
        self.check_size()
    }

    fn account(&mut self, step: Step<'_>, answer: &[u8]) {
        let request = Request::new(step.spec, step.args);
        super::accounting::ran(&mut self.context(), request, answer.len());
        if answer.first() == Some(&b'-') {
            self.turn.timing.counts.failed(request.named.number());
            self.server.stats.commands.answered_error(answer);
        }
    }

    /// Fails the whole run if a step's changes do not fit in a record, or its keys not in memory.
    fn check_size(&self) -> Result<(), Stop> {
        loading::check().map_err(StoreError::from)?;
        match self.drafts.iter().find_map(|(_, draft)| draft.refused()) {
            Some(TooLarge { bytes }) => Err(StoreError::TooLarge { bytes }.into()),
            None => Ok(()),
        }
    }

    fn check_growth(&mut self) -> Result<(), Stop> {
        match self.growth.excess() {
            Some(bytes) => Err(StoreError::TakesTooMuch { bytes }.into()),
            None => Ok(()),
        }
    }

    /// Runs a command for a script, provided that its keys are locked.
    pub(super) fn call(&mut self, step: Step<'_>, reply: &mut Reply<'_>) -> Result<(), Stop> {
        self.check_growth()?;
        let is_plain = step.spec.mode == Mode::Data
            && !matches!(step.spec.id, CommandId::Copy | CommandId::Move)
            && !has_dynamic_keys(step.spec.id, step.args);
        if !is_plain || !self.needs.cover_keys(step) {
            let mut wanted = Needs::default();
            wanted.add(step, self.server, self.session);
            if !self.needs.cover(&wanted) {
                return Err(Stop::Reach(Box::new(wanted.widened())));
            }
        }
        if step.spec.mode == Mode::ServerQuery {
            return Ok(query_server(&mut self.context(), step, reply)?);
        }
        self.turn.style.is_script = true;
        let ran = self.run_step(step, reply);
        self.turn.style.is_script = false;
        ran
    }

    /// Runs a command, which loads no value that it does not need.
    fn run_step(&mut self, step: Step<'_>, reply: &mut Reply<'_>) -> Result<(), Stop> {
        let view = view_of(self.views, step.database);
        if let Some((view, draft)) = view.zip(self.drafts.get(step.database)) {
            view.admit_written_keys(draft.touched_count() + many_written_keys(step))?;
        }
        let Some(view) = view.filter(|_| needs_only_outlines(step.spec.id, step.args)) else {
            return self.run_and_collect(step, reply);
        };
        view.show_outlines(true);
        let ran = self.run_and_collect(step, reply);
        view.show_outlines(false);
        if let Some(draft) = self.drafts.get(step.database) {
            draft.forget_lookups();
        }
        ran
    }

    /// Runs a command and collects its keyspace events.
    fn run_and_collect(&mut self, step: Step<'_>, reply: &mut Reply<'_>) -> Result<(), Stop> {
        self.check_size()?;
        if self.session.caching.tracking.is_some() && caching::reads(step.spec) {
            caching::remember(self.server, self.session, step.spec.keys_in(step.args));
        }
        let start = reply.written().len();
        let notifier = &self.server.frontend.notifier;
        let before = self.drafts.get(step.database).and_then(|draft| {
            let shown = notifier.snapshot(step.spec, step.args, draft)?;
            Some((shown, draft.changes()))
        });
        uses::count(self.server, self.session, step, self.turn);
        let copied = Transfer::of(self.server, self.session, step)
            .map(|across| copy_step(&mut self.drafts, step.database, &across, reply));
        if copied.is_none() {
            self.dispatch(step, reply)?;
        }
        if let Some(restored) = uses::complete(self.server, step, self.turn.now, reply, start) {
            self.outbox.push(Outgoing::Restored(restored));
        }
        if let Some(((before, changes), draft)) = before.zip(self.drafts.get(step.database)) {
            let answer = &reply.written()[start..];
            let events = copied.unwrap_or_else(|| events_of(step, &before, changes, draft, answer));
            self.outbox.extend(events.into_iter().map(Outgoing::event));
        }
        Ok(())
    }

    fn dispatch(&mut self, step: Step<'_>, reply: &mut Reply<'_>) -> Result<(), StoreError> {
        let id = step.spec.id;
        let server = self.server;
        match step.spec.mode {
            Mode::Flush => return self.flush(step, reply),
            Mode::AllKeys => return self.read_all_keys(step, reply),
            Mode::PubSub => match super::pubsub::published_by(id) {
                Some(topic) => self.publish(topic, step, reply),
                None => super::pubsub::run(&mut self.context(), step, reply),
            },
            // EXEC has already cleared the watched keys.
            Mode::Connection if id == CommandId::Unwatch => reply.ok(),
            Mode::Connection => {
                let flow = super::connection::run(&mut self.context(), step, reply);
                // The reply to a wrong password cannot be delayed here.
                if matches!(flow, Flow::Spawn(_)) {
                    reply.error(crate::auth::login::WRONG_PASSWORD);
                }
            }
            _ if memory::is_about_server(id, step.args) => memory::run(server, step.args, reply),
            _ => self.dispatch_to_data(step, reply),
        }
        Ok(())
    }

    /// Queues a message, which is published after the commit.
    fn publish(&mut self, topic: Topic, step: Step<'_>, reply: &mut Reply<'_>) {
        let (channel, payload) = (step.args[1], step.args[2]);
        let listeners = self.server.frontend.pubsub.reached(topic, channel);
        reply.integer(listeners as i64);
        self.outbox.push(Outgoing::Message {
            database: step.database,
            topic,
            channel: channel.to_vec(),
            payload: payload.to_vec(),
        });
    }

    /// Fails unless all of these databases are locked as a whole. A partition may have arrived since they were locked.
    pub(super) fn check_whole(&self, numbers: &[StoredDatabase]) -> Result<(), StoreError> {
        let is_whole =
            |number: &StoredDatabase| self.needs.0.get(*number).is_some_and(|need| need.whole);
        let missing = numbers.iter().find(|number| !is_whole(number));
        missing.map_or(Ok(()), |number| Err(StoreError::Moved(*number)))
    }

    fn flush(&mut self, step: Step<'_>, reply: &mut Reply<'_>) -> Result<(), StoreError> {
        if keyspace::refuse_flush(self.server, step.args, reply) {
            return Ok(());
        }
        let numbers = flushed_by(self.server, step.spec.id, step.database);
        if self.server.instance.shards.is_enabled() {
            self.check_whole(&numbers)?;
        }
        for (number, draft) in self.drafts.iter_mut() {
            if numbers.contains(&number)
                && let Some(view) = view_of(self.views, number)
            {
                draft.flush(view.contributors());
            }
        }
        reply.ok();
        Ok(())
    }

    fn read_all_keys(&mut self, step: Step<'_>, reply: &mut Reply<'_>) -> Result<(), StoreError> {
        let numbers: Vec<StoredDatabase> = self.server.parts_of(step.database).collect();
        self.check_whole(&numbers)?;
        let overlay = |number: &StoredDatabase| {
            let (view, draft) = view_of(self.views, *number).zip(self.drafts.get(*number))?;
            Some(Overlay { view, draft })
        };
        let parts: Vec<_> = numbers.iter().filter_map(overlay).collect();
        overlay::answer(self.server, &parts, step, self.turn.random.u64(..), reply)
    }

    fn dispatch_to_data(&mut self, step: Step<'_>, reply: &mut Reply<'_>) {
        let Some(draft) = self.drafts.get_mut(step.database) else {
            return reply.error("ERR database is not open");
        };
        let random = &mut self.turn.random;
        let mut draw = || random.u64(..);
        let mut env = Env {
            now: draft.now(),
            wall_ms: self.turn.wall_ms,
            concurrency: self.turn.concurrency,
            writer: self.turn.writer_tag,
            style: self.turn.style,
            random: &mut draw,
        };
        execute(step.spec, step.args, draft, &mut env, reply);
    }
}

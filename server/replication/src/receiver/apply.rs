//! The thread that applies the messages of a link in order.

use crate::exchanges::overruled;
use crate::exchanges::publish;
use crate::exchanges::questions;
use crate::handshake::messages::Adoption;
use crate::state::seen_messages::Name;
use crate::state::shared::Shared;
use crate::state::upstream::Upstream;
use crate::transport::queue::Queue;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_instance::base::publication::{COUNT_CHANNEL, Topic, USES_CHANNEL};
use tandem_instance::identity::StoredRole;
use tandem_link::Now;
use tandem_link::message::MessageError;
use tandem_link::receiver::{Progress, ReceiveError, Switched};
use tandem_link::{
    FullMode, Host, Message, PreviousKinds, ReceiverSession, Refusal, RefuseCode, Verdict, Welcome,
};
use tandem_merge::Stamp;
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;
use tandem_store::{Crew, Database, SYSTEM, Store};
use tokio::sync::Notify;

/// Interval at which a merge looks whether the replicas are ready for its switch.
const REPLICAS_POLL_PERIOD: Duration = Duration::from_millis(2);
/// The same for a postponed merge. It also delays the link's other messages, so it is still short.
const POSTPONED_POLL_PERIOD: Duration = Duration::from_millis(20);

/// Reason why the thread has ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    /// The session has failed.
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    /// A frame could not be decoded.
    #[error(transparent)]
    Message(#[from] MessageError),
    /// The thread has panicked.
    #[error("the applying thread failed")]
    Gone,
}

/// This instance, as the host of a link's session.
pub(crate) struct Applier {
    pub(crate) shared: Arc<Shared>,
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) adoption: Adoption,
    /// The threads for large batches, if there are several.
    pub(crate) crew: Option<Crew>,
    pub(crate) has_begun_resync: AtomicBool,
    pub(crate) has_resynced: AtomicBool,
    /// Signals that the source exchanges its journal of conflicts.
    pub(crate) conflicts_offered: Arc<Notify>,
    /// See [`withheld_by`].
    pub(crate) withheld: BTreeMap<StoredDatabase, Refusal>,
}

/// Returns the databases that the source has, but does not send.
pub(crate) fn withheld_by(welcome: &Welcome) -> BTreeMap<StoredDatabase, Refusal> {
    let mut withheld = BTreeMap::new();
    for answer in &welcome.databases {
        if let Verdict::Refused(refusal) = &answer.verdict
            && refusal.code != RefuseCode::Database
        {
            withheld.insert(answer.number, refusal.clone());
        }
    }
    withheld
}

/// Returns how long a session whose merges wait for replicas sleeps before it looks again.
fn poll_period(session: &ReceiverSession) -> Duration {
    if session.may_switch_soon() {
        REPLICAS_POLL_PERIOD
    } else {
        POSTPONED_POLL_PERIOD
    }
}

impl Host for Applier {
    fn store(&self) -> &Store {
        &self.shared.instance.store
    }

    fn crew(&self) -> Option<&Crew> {
        if self.shared.clients.needs_previous_kinds() {
            return None;
        }
        self.crew.as_ref()
    }

    fn time_as_writer(&self) -> Option<Stamp> {
        let instance = &self.shared.instance;
        instance.is_writable().then(|| instance.clock.now())
    }

    fn previous_kinds(&self, database: &Database, record: &[u8]) -> PreviousKinds {
        let shared = &self.shared;
        shared
            .clients
            .previous_kinds(&shared.instance, database, record)
    }

    fn applied(&self, database: &Database, record: &[u8], previous: &PreviousKinds) {
        if self.shared.instance.shards.shows(database.number) {
            self.shared
                .clients
                .publish_events(database, record, previous);
        }
    }

    fn has_unfinished_resync(&self) -> bool {
        self.shared.instance.meta().unfinished_resync
    }

    fn set_unfinished_resync(&self, is_unfinished: bool) -> io::Result<()> {
        let instance = &self.shared.instance;
        // The old log cannot refill the journal any more, and a crash still repeats the resync, with this step.
        if !is_unfinished && self.adoption.replaces_data_set(&instance.meta()) {
            instance.store.conflicts().clear();
        }
        let mut is_cancelled = false;
        instance.update(|meta| {
            // An ended link still applies what it has received, while the instance may accept writes again.
            let is_wanted = meta.unfinished_resync || meta.discards_for.is_some();
            is_cancelled = is_unfinished && meta.role == StoredRole::Writer && !is_wanted;
            meta.unfinished_resync = is_unfinished && !is_cancelled;
            if !is_unfinished {
                meta.lost_databases
                    .retain(|number| self.withheld.contains_key(number));
            }
        })?;
        if is_cancelled {
            return Err(io::Error::other("this primary keeps its data"));
        }
        Ok(())
    }

    fn stop_writing(&self) -> io::Result<()> {
        let instance = &*self.shared.instance;
        // The role stays, for `adopt_source` to resume.
        instance.role.reassign(instance, |_, _| {})
    }

    fn adopt_source(&self) -> Result<(), String> {
        let instance = &self.shared.instance;
        if self.adoption.waits() {
            let remembered = self.adoption.remember(instance);
            remembered.map_err(|error| error.to_string())?;
        }
        let discarded = instance.update(|meta| meta.discards_for = None);
        discarded.map_err(|error| error.to_string())?;
        let meta = instance.meta();
        // In quorum mode, `quorum::resume` makes the instance writable again, after a promotion.
        if meta.role == StoredRole::Writer && !instance.quorum.is_member() {
            let origin = instance.resume_writer(meta.epoch);
            let epoch = origin.map_err(|error| error.to_string())?.epoch;
            tracing::info!(
                %epoch,
                "local state discarded, writing under a new origin"
            );
        }
        Ok(())
    }
}

impl Applier {
    /// Applies messages until the queue ends, a handover is complete, or the local state was
    /// discarded. The handshake has to be repeated then, because it described the old state.
    pub(crate) fn run(
        &self,
        mut session: ReceiverSession,
        mut queue: Queue,
    ) -> Result<(), ApplyError> {
        loop {
            self.upstream.lags(session.lag_records());
            if self.upstream.wanted.kind == LinkKind::Handover && session.is_complete() {
                return match self.withheld.values().next() {
                    Some(refusal) => Err(ReceiveError::Refused(refusal.clone()).into()),
                    None => Ok(()),
                };
            }
            if (session.has_backlog() || session.awaits_replicas()) && queue.is_idle() {
                queue.read_ahead();
                if !session.has_backlog() {
                    std::thread::sleep(poll_period(&session));
                }
                let flow = self.step(&mut session, &queue, 0, |session, now, out| {
                    session.work_off_backlog(self, now, out)
                })?;
                if flow.is_break() {
                    return Ok(());
                }
                continue;
            }
            let Some(received) = queue.take() else {
                return Ok(());
            };
            let mut joined = None;
            let mut message = Message::decode(&received.payload)?;
            let mut bytes = received.payload.len();
            if let Message::Records {
                database,
                lsn,
                packed,
            } = &mut message
            {
                // The `Head` that reports the lag arrives only after these records, so count at least one.
                self.upstream.lags(session.lag_records().max(1));
                if !session.is_resyncing()
                    && let Some((end, all)) = queue.join(*database, packed)
                {
                    bytes = all.len();
                    *packed = joined.insert(all);
                    *lsn = end;
                }
            }
            if matches!(message, Message::Pong { .. }) {
                self.shared.instance.syncer.request();
                continue;
            }
            if let Message::Freshness(report) = message {
                // During a full resync, the records before it have gone to a state that is not in use yet.
                if !session.is_resyncing() {
                    questions::note_report(&self.shared, &self.upstream, *report);
                }
                continue;
            }
            if let Message::Conflicts { packed } = message {
                overruled::import(&self.shared, packed);
                self.conflicts_offered.notify_one();
                continue;
            }
            if let Message::Publication {
                database,
                publisher,
                number,
                is_sharded,
                channel,
                payload,
            } = message
            {
                let topic = if is_sharded {
                    Topic::ShardChannel
                } else {
                    Topic::Channel
                };
                self.publish((publisher, number), database, topic, channel, payload);
                continue;
            }
            let flow = self.step(&mut session, &queue, bytes, |session, now, out| {
                session.message(self, message, now, out)
            })?;
            if let Some(buffer) = joined {
                queue.give_back(buffer);
            }
            if flow.is_break() {
                return Ok(());
            }
        }
    }

    /// Lets the session work on this many received bytes, and acts on the result. Breaks if the state was discarded.
    fn step(
        &self,
        session: &mut ReceiverSession,
        queue: &Queue,
        bytes: usize,
        work: impl FnOnce(&mut ReceiverSession, Now, &mut Vec<u8>) -> Result<(), ReceiveError>,
    ) -> Result<ControlFlow<()>, ApplyError> {
        let mut answer = Vec::new();
        let taken = self.timed(|now| work(session, now, &mut answer));
        let progress = session.take_progress();
        let has_appended = !progress.appended.is_empty();
        let gave_up = |switched: &Switched| switched.mode == FullMode::Overwrite;
        let has_begun_again = progress.switched.iter().any(gave_up);
        let changed = progress.switched.iter().map(|one| one.database);
        let changed: SmallVec<StoredDatabase, 2> =
            changed.chain(progress.appended.iter().copied()).collect();
        if !progress.switched.is_empty() && !session.is_resyncing() {
            *self.upstream.requested_resync.lock() = None;
        }
        // A primary that was demoted during its switch has more than it told its successor, who has to fetch that.
        if !progress.switched.is_empty()
            && self.upstream.wanted.kind != LinkKind::Replica
            && self.shared.endpoint.chain.follows()
        {
            self.shared.restart_links();
        }
        if let Some(mode) = progress.needed_resync {
            self.upstream.requested_resync.lock().get_or_insert(mode);
        }

        // Before the ack, so that `WAIT` also waits until changed users are in effect.
        if changed.contains(&SYSTEM) {
            self.shared
                .load_system_state()
                .map_err(ReceiveError::from)?;
        }
        // A switchover between clusters waits until the catalog is durable everywhere.
        if has_appended && (session.must_sync() || changed.contains(&SYSTEM)) {
            self.shared.instance.syncer.request();
        }
        let lacks_more = self.note_refills(&progress.switched)?;
        self.note(progress);
        queue.answer(answer);
        if taken.is_err() {
            self.upstream.counts.attempts.lock().end_series();
        }
        taken?;
        for number in changed {
            self.serve_waiting(number)?;
        }
        if has_begun_again || (lacks_more && !session.is_resyncing()) {
            return Ok(ControlFlow::Break(()));
        }
        if has_appended {
            self.shared.instance.pressure.wrote(bytes as u64);
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Stores that these databases are no longer lost. Returns whether there were any while others remain lost, which
    /// the next hello asks for.
    fn note_refills(&self, switched: &[Switched]) -> Result<bool, ReceiveError> {
        let instance = &self.shared.instance;
        for one in switched {
            let stored = instance.note_refilled(one.database);
            stored.map_err(|error| ReceiveError::Role(error.to_string()))?;
        }
        Ok(!switched.is_empty() && instance.lost_database().is_some())
    }

    /// Publishes when a replica began to apply a message, so that a script can tell if its locks delay replication.
    fn timed<T>(&self, apply: impl FnOnce(Now) -> T) -> T {
        let (since_ms, now) = (&self.shared.instance.applying_since_ms, now());
        if self.upstream.wanted.kind != LinkKind::Replica {
            return apply(now);
        }
        since_ms.store(now.uptime_ms.max(1), Ordering::Relaxed);
        let outcome = apply(now);
        since_ms.store(0, Ordering::Relaxed);
        outcome
    }

    /// Serves clients that are blocked on received keys.
    fn serve_waiting(&self, number: StoredDatabase) -> Result<(), ReceiveError> {
        if let Some(database) = self.store().get(number) {
            self.shared
                .clients
                .serve_blocked(&self.shared.instance, database)?;
        }
        Ok(())
    }

    /// Delivers a published message to local clients and forwards it.
    fn publish(
        &self,
        name: Name,
        database: StoredDatabase,
        topic: Topic,
        channel: &[u8],
        payload: &[u8],
    ) {
        let mut seen_messages = self.shared.seen_messages.lock();
        let step = seen_messages.advance(name);
        if step == 0 {
            return;
        }
        if (topic, channel) != (Topic::ShardChannel, USES_CHANNEL) {
            seen_messages.note_audience(name.0);
            let is_count = (topic, channel) == (Topic::ShardChannel, COUNT_CHANNEL);
            if !is_count {
                self.shared.clients.deliver(topic, channel, payload);
            }
            if is_count || step > 1 {
                self.shared.clients.report_lost_messages();
            }
        } else if payload.is_empty() {
            self.shared.instance.keep_data();
        } else if let Some(used) = self.store().get(database) {
            let now = self.shared.instance.clock.now();
            used.cells.usage.add_uses(payload, now);
        }
        let from = Some(self.upstream.status().server_id);
        publish::forward(&self.shared, name, database, topic, channel, payload, from);
    }

    /// Updates statistics and status.
    pub(crate) fn note(&self, progress: Progress) {
        let (shared, upstream) = (&self.shared, &self.upstream);
        let has_grown = !progress.appended.is_empty() || progress.has_logged_steps;
        if has_grown || !progress.switched.is_empty() {
            shared.instance.announce_log();
        }
        if progress.has_committed {
            shared.instance.logs.announce_committed_if_awaited();
        }
        let counts = &upstream.counts;
        counts
            .applied
            .fetch_add(progress.applied, Ordering::Relaxed);
        shared
            .duplicates
            .fetch_add(progress.duplicates, Ordering::Relaxed);
        if !progress.received.is_empty() {
            upstream.received.lock().extend(progress.received);
        }
        if progress.has_begun_resync && !self.has_begun_resync.swap(true, Ordering::Relaxed) {
            let is_requested = upstream.requested_resync.lock().is_some();
            let is_requested = is_requested || shared.instance.meta().discards_for.is_some();
            let mut attempts = counts.attempts.lock();
            if is_requested {
                attempts.end_series();
            }
            attempts.note_begun(uptime_ms());
        }
        for switched in progress.switched {
            counts.attempts.lock().note_ended(uptime_ms());
            // The databases of one connection count as one resync.
            if !self.has_resynced.swap(true, Ordering::Relaxed) {
                counts.full_resyncs.fetch_add(1, Ordering::Relaxed);
            }
            tracing::info!(
                database = switched.database.0,
                mode = ?switched.mode,
                bytes = switched.bytes,
                reused_bytes = switched.reused_bytes,
                elapsed_ms = switched.elapsed_ms,
                switch_ms = switched.switch_ms,
                "full resync complete"
            );
        }
        if let Some((state, reason)) = progress.status {
            upstream.show_with_transfer(state, reason, progress.transfer);
        }
    }
}

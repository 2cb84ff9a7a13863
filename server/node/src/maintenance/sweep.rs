//! Removal of expired keys by the writer. A key is removed with an ordinary record as soon as no
//! write to it from before its expiry can arrive any more (merge model, rule 11). Contributions to
//! counters that are no longer valid are removed without a record (rule 9). Replicas hide expired
//! keys but never remove them.

mod absence;
mod pass;
mod replicas;
mod waits;

use super::upkeep::checkpoint;
use crate::notify::keyspace_events::Notifier;
use crate::state::removals::RemovalRoom;
use absence::Absence;
pub use pass::SweepResult;
use pass::{ExpiryPass, ReplicaSilence};
use replicas::ReplicaRecords;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::Instance;
use tandem_instance::base::memory;
use tandem_merge::Origin;
use tandem_proto::{ServerId, StoredDatabase};
use tandem_replication::Links;
use tandem_store::{Database, Lsn};
use waits::Waits;

/// Intervals at which expired keys that could not be removed are checked again: the first applies after other members
/// have made progress, the second in any case.
const RECHECK: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// Additional interval per remaining key, which limits the checks to a hundredth of a core.
const RECHECK_PER_KEY: Duration = Duration::from_micros(30);
/// Number of remaining keys above which a checkpoint is written, so that they can be unloaded.
const RETAINED_MAX: usize = 10_000;

/// Removes expired keys, one database at a time.
#[derive(Debug, Default)]
pub struct Sweeper {
    /// Stripe and database at which the next round begins, so that none starves.
    hand: usize,
    /// The records of the replicas, by database.
    replicas: HashMap<StoredDatabase, ReplicaRecords>,
    /// Earliest and latest time of the next check of remaining keys, by database.
    recalls: HashMap<StoredDatabase, (Instant, Instant)>,
    /// By database: the origins whose group may still have unreplicated writes, and since when that is known.
    unsettled: HashMap<StoredDatabase, Vec<(Origin, Instant)>>,
    /// Databases with keys that wait for the replicas, whose pings do not count as news.
    awaiting_replicas: BTreeSet<StoredDatabase>,
    waits: Waits,
}

impl Sweeper {
    /// Runs a round that spends about `budget` on keys in memory, and as much on those on disk.
    pub fn round(
        &mut self,
        instance: &Instance,
        notifier: &Notifier,
        budget: Duration,
        links: Option<&Links>,
    ) -> SweepResult {
        let silence = ReplicaSilence {
            longest_ms: links.map_or(0, Links::longest_silence_ms),
            is_managed: instance.tenure.is_managed(),
            is_quorum: instance.quorum.is_member(),
        };
        let mut end = Instant::now() + budget;
        let mut disk_budget = budget;
        let maxmemory = instance.config.read().maxmemory;
        let filter_bytes = instance.store.engine.filter_bytes();
        let dirty_bytes_max =
            memory::beside_filters(memory::total_bytes(maxmemory), filter_bytes) as usize;
        let meta = instance.meta();
        let (absence, is_hub) = {
            let config = instance.config.read();
            (config.member_absence_bound, config.hub)
        };
        let mut successors = BTreeSet::new();
        if instance.is_writable() && instance.is_managed() && !silence.is_quorum {
            // A new replica is a neighbour before it is stored as a sibling. One of an earlier release is only a sibling.
            successors.extend(instance.group_neighbours());
            successors.extend(meta.siblings.iter().map(|it| it.instance_id.clone()));
        }
        let mut swept = SweepResult::default();
        let mut room_bytes =
            RemovalRoom::measure(instance).map_or(u64::MAX, RemovalRoom::for_expiry);
        self.hand = self.hand.wrapping_add(1);
        let mut databases: Vec<_> = instance.store.opened().collect();
        let first = self.hand % databases.len().max(1);
        databases.rotate_left(first);
        for database in databases {
            let members = instance.members_of(database.number);
            self.recall(instance, database, &members, absence);
            let unsettled = self.unsettled.get(&database.number).into_iter().flatten();
            let overdue = unsettled.filter(|(_, since)| since.elapsed() > absence);
            let replicas = self.replicas.entry(database.number).or_default();
            if let Some(links) = links {
                replicas.update(links, database, &successors);
            }
            let log_begun = database.last_record();
            let pass = ExpiryPass {
                database,
                notifier,
                meta: &meta,
                absence: Absence::find(instance, database.number, &members, absence),
                members,
                overdue: overdue.map(|(origin, _)| *origin).collect(),
                now: instance.clock.now(),
                absence_ms: absence.as_millis() as u64,
                dirty_bytes_max,
                log_end: Lsn(log_begun.0.saturating_add(room_bytes)),
                is_writer: instance.is_writable(),
                concurrency: instance.concurrency(),
                is_replaced: instance.tenure.is_replaced(),
                silence,
                replicas,
                is_passive: is_hub || database.check_open().is_err() || instance.import.is_active(),
            };
            let mut expired = SweepResult::default();
            let in_memory = pass.sweep_memory(self.hand, end, &mut expired);
            let begun = Instant::now();
            let on_disk = pass.sweep_disk(begun + disk_budget, &mut expired);
            let spent = begun.elapsed();
            disk_budget = disk_budget.saturating_sub(spent);
            end += spent;
            // Writes all records with one system call.
            let flushed = if expired.wrote {
                room_bytes =
                    room_bytes.saturating_sub(database.last_record().bytes_since(log_begun));
                database.flush_all()
            } else {
                Ok(())
            };
            if let Err(error) = in_memory.and(on_disk).and(flushed) {
                // A full disk is reported once, elsewhere.
                if !database.log.is_full() {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        database = database.number.0,
                        "failed to remove expired keys, retrying"
                    );
                }
            }
            let mut others = pass.members;
            others.retain(|it| pass.is_writer && *it != meta.server_id);
            self.waits.update(database, &others, expired.oldest_wait);
            if expired.awaits_replicas {
                self.awaiting_replicas.insert(database.number);
            }
            swept.add(expired);
        }
        swept
    }

    /// Returns the other masters for which keys wait, each with the milliseconds of the longest wait.
    pub(super) fn waits_ms(&self, instance: &Instance) -> BTreeMap<ServerId, u64> {
        self.waits.ages_ms(instance.clock.now())
    }

    /// Schedules the expired keys that could not be removed for another check, if that may help.
    fn recall(
        &mut self,
        instance: &Instance,
        database: &Arc<Database>,
        members: &[ServerId],
        absence: Duration,
    ) {
        let now = Instant::now();
        let latest = RECHECK.1.min(absence / 4);
        let times = self.recalls.entry(database.number);
        let times = times.or_insert((now, now + latest));
        if now < times.0 {
            return;
        }
        let awaits_replicas = self.awaiting_replicas.remove(&database.number);
        if now < times.1 && !awaits_replicas && !database.take_news() {
            return;
        }
        let stayed = database.recall();
        let pause = RECHECK.0.max(RECHECK_PER_KEY * stayed as u32);
        if now >= times.1 && stayed > RETAINED_MAX {
            checkpoint(instance, database);
        }
        *times = (now + pause, now + latest.max(pause));
        self.note_unsettled(database, members, now);
    }

    /// Records when each origin was first seen unsettled. A restart resets the wait.
    fn note_unsettled(&mut self, database: &Database, members: &[ServerId], now: Instant) {
        let commit = database.commit();
        let origins = commit.history.unsettled_origins(commit.own(), members);
        let known = self.unsettled.entry(database.number).or_default();
        let with_time = |origin: Origin| {
            let found = known.iter().find(|(other, _)| *other == origin);
            found.copied().unwrap_or((origin, now))
        };
        *known = origins.into_iter().map(with_time).collect();
    }
}

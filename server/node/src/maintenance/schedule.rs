//! The maintenance thread: tasks of each round and of each second.

use super::log_space::Footprint;
use super::manual_compaction::ManualCompaction;
use super::{SweepResult, Sweeper, log_space, upkeep};
use crate::state::server::Server;
use crate::stats::latency::LatencyEvent;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime};
use tandem_instance::base::background::Task;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::freshness::Service;
use tandem_instance::identity::{StoredRole, Target};
use tandem_link::quorum::Gate;
use tandem_proto::status::LinkKind;
use tandem_proto::{ServerId, StoredDatabase};
use tandem_replication::links::heartbeats;
use tandem_store::database::Retention;
use tandem_store::{Database, Lsn};

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_hours(24);
/// Fraction of a round's period that expiry may use in memory, and again on disk.
const SWEEP_PART: u32 = 5;
/// Largest number of keys that a round evicts from the tracking table.
const EVICTED_PER_ROUND: usize = 10_000;
/// Interval between checkpoints of a log that grows slowly. It bounds the replay after a crash.
const CHECKPOINT_PERIOD: Duration = Duration::from_mins(1);
/// Length of log that is replayed so quickly that it needs no periodic checkpoint.
const SHORT_REPLAY_BYTES: u64 = 4 << 20;

/// Number of periods after which any change gets a checkpoint, because it may have freed space.
const PERIODS_UNSAVED_MAX: u32 = 10;

/// Runs until stopped.
pub(crate) fn run(server: &Arc<Server>) {
    let mut scheduler = Scheduler {
        server,
        sweeper: Sweeper::default(),
        awaited: SweepResult::default(),
        is_expiry_behind: false,
        second: Instant::now(),
        checkpointed: Instant::now(),
        periods: 0,
    };
    let mut compaction = ManualCompaction::default();
    loop {
        let hz = server.instance.config.read().hz.max(1);
        let period = SECOND / hz;
        let pause = if std::mem::take(&mut scheduler.is_expiry_behind) {
            period / SWEEP_PART
        } else {
            period
        };
        if !server.upkeep.rest(pause) {
            compaction.finish(server);
            return;
        }
        compaction.review(server);
        scheduler.round(period);
        if scheduler.second.elapsed() >= SECOND {
            scheduler.second = Instant::now();
            scheduler.each_second();
        } else if !server.instance.is_short_of_space()
            && log_space::footprint(&server.instance) != Footprint::Small
        {
            tend_logs(server);
        }
    }
}

/// Confirms takeovers of strings without waiting for the next second, because their patches accumulate meanwhile.
fn confirm_takeovers(server: &Server) {
    let mut awaited = BTreeSet::new();
    for database in server.instance.store.opened() {
        if database.take_owed_confirmation() {
            awaited.insert(database.number);
        }
    }
    if !awaited.is_empty() {
        write_heartbeats(server, &awaited);
    }
}

fn write_heartbeats(server: &Server, awaited: &BTreeSet<StoredDatabase>) {
    if let Some(links) = server.links()
        && !server.failover.is_running()
        && heartbeats::write(&server.instance, links, awaited, &server.upkeep.counts)
    {
        server.instance.announce_log();
    }
}

struct Scheduler<'s> {
    server: &'s Arc<Server>,
    sweeper: Sweeper,
    /// The databases that have needed a heartbeat for expiry since heartbeats were last written.
    awaited: SweepResult,
    /// Whether the last round has left expired keys on disk, so that the next one follows sooner.
    is_expiry_behind: bool,
    second: Instant,
    /// When periodic checkpoints were last due.
    checkpointed: Instant,
    /// How often they were due.
    periods: u32,
}

impl Scheduler<'_> {
    fn round(&mut self, period: Duration) {
        let server = self.server;
        let instance = &server.instance;
        let ahead_ms = instance.clock.slew();
        server
            .upkeep
            .clock_ahead_ms
            .store(ahead_ms, Ordering::Relaxed);
        let is_due = self.checkpointed.elapsed() >= CHECKPOINT_PERIOD;
        if is_due {
            self.checkpointed = Instant::now();
            self.periods += 1;
        }
        if let Some(reserve) = instance.reserve.get() {
            let needs_it = |database: &Arc<Database>| {
                database.lacks_room() || (reserve.is_short() && database.has_stuck_garbage(reserve))
            };
            let table_bytes = instance.store.table_bytes();
            reserve.review(Some(table_bytes), instance.store.opened().any(needs_it));
        }
        for database in instance.store.opened() {
            let is_due = is_due && upkeep::is_checkpoint_safe(instance, database);
            if database.wants_checkpoint() || (is_due && self.is_worth_saving(database)) {
                upkeep::checkpoint(instance, database);
            }
        }
        server.refresh_link_health();
        if server.instance.first_copy.is_begun() {
            server.instance.review_first_copy();
            server.wake_workers();
        }
        confirm_takeovers(server);
        crate::import::control::review(server);
        server.tracker.evict(EVICTED_PER_ROUND);
        // If this primary may have been replaced, the new one may have extended the expiry of these keys.
        let is_held = server.paused().is_some()
            || instance.service() != Service::Open
            || instance.gate() != Gate::Open
            || instance.tenure.has_lapsed(uptime_ms());
        if !is_held && let Some(_step) = instance.work(Task::Expiry).begin() {
            let begun = Instant::now();
            let links = server.links().map(AsRef::as_ref);
            let notifier = &server.frontend.notifier;
            let budget = period / SWEEP_PART;
            let swept = self.sweeper.round(instance, notifier, budget, links);
            server
                .latency
                .note(LatencyEvent::ExpireCycle, begun.elapsed());
            let expired = &server.stats.expired;
            expired.fetch_add(swept.expired, Ordering::Relaxed);
            let expired_fields = &server.stats.expired_fields;
            expired_fields.fetch_add(swept.expired_fields, Ordering::Relaxed);
            if swept.wrote {
                server.instance.announce_log();
            }
            *server.stats.expiry_waits_ms.lock() = self.sweeper.waits_ms(instance);
            self.is_expiry_behind = swept.is_behind;
            self.awaited.awaited.extend(swept.awaited);
        }
    }

    fn is_worth_saving(&self, database: &Database) -> bool {
        let is_overdue =
            self.periods.is_multiple_of(PERIODS_UNSAVED_MAX) && database.memory().1.dirty > 0;
        is_overdue || database.has_shrunk() || database.unsaved_log() > SHORT_REPLAY_BYTES
    }

    fn each_second(&mut self) {
        let server = self.server;
        let instance = &server.instance;
        if let Some(Err(error)) = server.links().map(|links| links.tend_reservations()) {
            let error = &error as &dyn std::error::Error;
            tracing::debug!(error, "failed to store reservations");
        }
        server.upkeep.archived.review(instance);
        server.upkeep.downloads.expire(Instant::now());
        tend_logs(server);
        for database in instance.store.opened() {
            if let Err(error) = database.settle_sync_point() {
                // The file remains a lower bound.
                tracing::debug!(%error, "failed to sync the record of the last sync");
            }
        }
        if let Err(error) = instance.persist_state() {
            // A full disk is reported elsewhere.
            tracing::debug!(
                error = &error as &dyn std::error::Error,
                "failed to store the state for the next start"
            );
        }
        let config = instance.config.read().clone();
        instance.tls.refresh(&config);
        server.frontend.users.refresh(&config, instance);
        if server.accepts_user_changes().is_ok()
            && let Err(error) = server.frontend.users.forget_deletions(instance)
        {
            // Failures of the disk are reported elsewhere.
            tracing::debug!(%error, "failed to forget deleted users");
        }
        server.upkeep.watch_clocks(instance);
        record_siblings(server);
        for database in instance.store.opened() {
            database.review_origins(&instance.members_of(database.number));
        }
        instance.store.review_remnants();
        if let Some(_step) = instance.work(Task::Heartbeat).begin() {
            let awaited = std::mem::take(&mut self.awaited).awaited;
            write_heartbeats(server, &awaited);
        }
        server.stats.sample_rates();
    }
}

/// Returns the LSN from which receivers and the archive need a database's log.
pub(crate) fn horizon(server: &Server, database: &Database) -> Lsn {
    let needed = server.log_needed_from(database);
    let needed = needed.unwrap_or_else(|| database.log.durable());
    let archived = server.upkeep.archived.horizon(&server.instance, database);
    archived.map_or(needed, |archived| archived.min(needed))
}

fn tend_logs(server: &Server) {
    let keep = retention(server);
    upkeep::tend_logs(
        &server.instance,
        &|database| horizon(server, database),
        keep,
    );
}

fn retention(server: &Server) -> Retention {
    let is_crowding = log_space::footprint(&server.instance) == Footprint::Crowding;
    let bytes_max = log_space::log_bytes_max(&server.instance);
    let config = server.instance.config.read();
    let age_max = DAY * config.expire_logs_days;
    Retention {
        segments_min: if is_crowding || server.instance.is_short_of_space() {
            0
        } else {
            config.expire_logs_nums as usize
        },
        old_before: SystemTime::now().checked_sub(age_max),
        bytes_max,
    }
}

/// Stores the addresses of the linked instances of the local group, and the ids of all that this one follows.
fn record_siblings(server: &Server) {
    let Some(links) = server.links() else { return };
    let meta = server.instance.meta();
    let (dialled, receivers) = links.status();
    let own = |server_id: ServerId| server_id == meta.server_id && server_id != ServerId::NONE;
    let followed = dialled
        .into_iter()
        .filter(|_| meta.role == StoredRole::Replica)
        .filter(|link| link.kind == LinkKind::Replica && own(link.server_id))
        .map(|link| (link.instance_id, link.host, link.port));
    let following = receivers
        .into_iter()
        // A replica without a server id belongs to this group, too.
        .filter(|one| one.kind == LinkKind::Replica)
        .map(|one| (one.instance_id, one.host, one.port));
    for (instance_id, host, port) in followed.chain(following) {
        if instance_id.is_empty() {
            continue;
        }
        if let Err(error) = server
            .instance
            .record_sibling(&instance_id, Target { host, port })
        {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "failed to store the address of an instance of the group"
            );
        }
    }
    if meta.role == StoredRole::Replica
        && let Err(error) = server
            .instance
            .expect_siblings(links.endpoint().chain.above())
    {
        tracing::warn!(
            error = &error as &dyn std::error::Error,
            "failed to store the ids of the instances that this one follows"
        );
    }
}

//! Keeps the data of a cache within its bound. An eviction is an ordinary removal, so only a writer evicts, and the
//! others apply its records.
//!
//! All masters hold the same data, and would each remove the whole excess. So the one with the lowest server id evicts,
//! and the others only when it has not kept up:
//!
//! ```text
//! data   ── bound: the first master evicts ── +1/16: the second ── +1/12: the third ── +1/8: writers slow down
//! ```

use super::cache_guard::{BUDGET_PER_KEY, Facts, Guard};
use super::indexer::{Indexer, fit_samples};
use crate::notify::keyspace_events::{Event, KeyEvent};
use crate::notify::unblock::serve_ready;
use crate::state::eviction::{PolicyState, key_counts, totals, writable};
use crate::state::server::Server;
use std::cmp::Reverse;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tandem_config::{Eviction, EvictionOrder, EvictionPolicy};
use tandem_instance::base::background::Task;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::base::memory;
use tandem_instance::base::publication::{Topic, USES_CHANNEL};
use tandem_instance::freshness::Service;
use tandem_link::quorum::Gate;
use tandem_merge::Stamp;
use tandem_proto::status::LinkState;
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::StoreError;
use tandem_store::usage::{Counting, Coverage, KeyUse, Totals};

/// Time after which a round starts no more work.
const ROUND: Duration = Duration::from_millis(10);
/// Largest number of keys that one record removes.
const BATCH_KEYS: usize = 64;
/// Time for which a master leaves an excess to the first master. Also the shortest pause after a link has connected.
const GRACE_TIME: Duration = Duration::from_secs(1);
/// Longest time for which the backlog of a link delays eviction.
const CATCH_UP_MAX: Duration = Duration::from_mins(1);
/// Interval at which other instances are told which keys were used.
const PERIOD_SHARE: Duration = Duration::from_millis(100);

/// Result of a round.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Round {
    /// Memory of the indexes.
    pub(super) index_bytes: u64,
    /// Whether the next round should begin at once.
    pub(super) has_work: bool,
    /// How far eviction is behind the writers, from 0 to 1.
    pub(super) lag: f64,
}

/// The settings of one round.
struct Limits {
    eviction: Eviction,
    bytes: Option<u64>,
    /// Largest number of keys; `u64::MAX` for a quota.
    keys: u64,
}

impl Limits {
    fn counting(&self) -> Counting {
        Counting {
            log_factor: self.eviction.lfu_log_factor,
            decay_minutes: self.eviction.lfu_decay_minutes,
        }
    }

    fn coverage(&self) -> Coverage {
        match self.eviction.policy {
            EvictionPolicy::NoEviction => Coverage::Sample,
            _ => Coverage::All,
        }
    }

    fn is_volatile(&self) -> bool {
        matches!(self.eviction.policy, EvictionPolicy::Volatile(_))
    }

    /// Returns the ratio of the data to its limit, in bytes or in keys, whichever is higher.
    fn fill(&self, totals: Totals) -> f64 {
        self.bytes.map_or(0.0, |bytes| {
            let by_keys = totals.keys as f64 / self.keys as f64;
            by_keys.max(totals.bytes as f64 / bytes as f64)
        })
    }

    /// Returns the number of keys that the policy may evict.
    fn candidates(&self, totals: Totals) -> u64 {
        match self.eviction.policy {
            EvictionPolicy::NoEviction => 0,
            EvictionPolicy::AllKeys(_) => totals.keys,
            EvictionPolicy::Volatile(_) => totals.expiring,
        }
    }

    /// Returns a rank that is lowest for the key to evict first.
    fn worth(&self, key: &KeyUse, now: Stamp) -> (u32, Reverse<u64>) {
        let idle = Reverse(key.idle_ms(now));
        match self.eviction.policy.order() {
            Some(EvictionOrder::Lru | EvictionOrder::Lrm) => (0, idle),
            Some(EvictionOrder::Lfu) => (key.frequency(now, self.counting()).into(), idle),
            Some(EvictionOrder::Ttl) => (key.deadline(), idle),
            Some(EvictionOrder::Random) | None => (fastrand::u32(..), idle),
        }
    }
}

/// Evicts keys, a round at a time.
pub(super) struct Cache<'s> {
    server: &'s Server,
    /// Since when the data exceeds its bound.
    over_since: Option<Instant>,
    /// Number of times that links have connected, as of the last round.
    connections: u64,
    /// Since when a link applies its backlog.
    behind_since: Option<Instant>,
    shared: Instant,
    indexer: Indexer<'s>,
    /// Number of full resyncs as of the last round; `None` while one is running.
    full_resyncs: Option<u64>,
    guard: Guard<'s>,
    failures: LogLimiter,
}

impl<'s> Cache<'s> {
    pub(super) fn new(server: &'s Server) -> Self {
        Self {
            server,
            over_since: None,
            connections: 0,
            behind_since: None,
            shared: Instant::now(),
            indexer: Indexer::new(&server.instance),
            full_resyncs: Some(0),
            guard: Guard::new(&server.instance),
            failures: LogLimiter::new(),
        }
    }

    /// Runs a round.
    pub(super) fn round(&mut self) -> Round {
        let (state, store) = (&self.server.eviction, &self.server.instance.store);
        let limits = self.limits();
        let coverage = limits.as_ref().map_or(Coverage::Off, Limits::coverage);
        let counting = limits.as_ref().map_or_default(Limits::counting);
        for database in store.selectable() {
            database.cells.usage.configure(coverage, counting);
        }
        let order = limits.as_ref().and_then(|it| it.eviction.policy.order());
        let counts_reads = order.is_some_and(|order| order != EvictionOrder::Lrm);
        state.counts_reads.store(counts_reads, Ordering::Relaxed);
        let is_measuring = *state.policy.lock() == PolicyState::Measuring;
        let Some(limits) = limits else {
            state.is_full.store(false, Ordering::Relaxed);
            state.data_bytes.store(0, Ordering::Relaxed);
            return Round {
                has_work: is_measuring,
                ..Round::default()
            };
        };
        if coverage == Coverage::Sample {
            fit_samples(store, limits.eviction.maxdata);
        } else {
            self.share_uses();
        }
        let has_work = self.work(&limits).unwrap_or_else(|error| {
            if let Some(omitted) = self.failures.admit() {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, omitted, "failed to evict keys, retrying");
            }
            false
        });
        let own = totals(writable(&self.server.instance));
        let (fill, can_evict) = (limits.fill(own), limits.candidates(own) > 0);
        let is_full = fill > 1.0 && !can_evict;
        state
            .bytes_max
            .store(limits.bytes.unwrap_or(0), Ordering::Relaxed);
        state.keys_max.store(limits.keys, Ordering::Relaxed);
        state.is_full.store(is_full, Ordering::Relaxed);
        let all = totals(store.selectable());
        state.data_bytes.store(all.bytes, Ordering::Relaxed);
        let lag = ((fill - 1.125) * 4.0).clamp(0.0, 1.0);
        Round {
            index_bytes: all.index_bytes,
            has_work: has_work || is_measuring,
            lag: if can_evict && self.may_evict() {
                lag
            } else {
                0.0
            },
        }
    }

    /// Returns the settings that apply; `None` if no index is needed.
    fn limits(&mut self) -> Option<Limits> {
        let (state, instance) = (&self.server.eviction, &self.server.instance);
        // Taken first, so that the settings are not older.
        let keys_at_change = state.keys_at_change.lock().take();
        let (mut eviction, maxmemory) = {
            let config = instance.config.read();
            (config.eviction, config.maxmemory)
        };
        let budget_bytes = memory::total_bytes(maxmemory);
        let keys_max = (budget_bytes / BUDGET_PER_KEY).max(1);
        let is_restored = eviction.maxdata == 0 && !instance.meta().may_evict;
        let policy = if eviction.policy.order().is_none() {
            self.guard.end();
            PolicyState::Off
        } else if is_restored {
            self.guard.end();
            // The empty message tells replicas and peers that started empty not to evict this data either.
            if let Some(links) = self.server.links() {
                links.publish(StoredDatabase(0), Topic::ShardChannel, USES_CHANNEL, &[]);
            }
            PolicyState::Held
        } else {
            let has_resynced = self.watch_links();
            let facts = Facts {
                maxdata: eviction.maxdata,
                maxmemory,
                budget_bytes,
                is_receiving: self.server.accepts_writes().is_err() || self.behind_since.is_some(),
                has_resynced,
                keys_at_change,
            };
            self.guard.review(facts, Instant::now() + ROUND)
        };
        let former = std::mem::replace(&mut *state.policy.lock(), policy);
        if policy == PolicyState::Held && former != policy {
            tracing::warn!(
                keys_max,
                "`maxmemory-policy` is not applied, because it would delete much of the data at once; set `maxdata` \
                 to the size that should be kept, and `maxmemory` to at least 128 bytes for each key"
            );
        }
        let is_active = policy == PolicyState::Active;
        if eviction.maxdata > 0 && !is_active {
            eviction.policy = EvictionPolicy::NoEviction;
        }
        let limits = Limits {
            eviction,
            bytes: eviction.bound(if is_active { maxmemory } else { 0 }),
            keys: match eviction.policy {
                EvictionPolicy::NoEviction => u64::MAX,
                _ => keys_max,
            },
        };
        // Without a bound, the index only serves `OBJECT`, and nothing would limit its memory.
        let keys = || key_counts(instance).into_iter().map(|(_, keys)| keys);
        let serves_object = || policy != PolicyState::Off && keys().sum::<u64>() <= keys_max;
        (limits.bytes.is_some() || serves_object()).then_some(limits)
    }

    /// Tells replicas and other masters which keys were used here, so that they keep them.
    fn share_uses(&mut self) {
        if self.shared.elapsed() < PERIOD_SHARE {
            return;
        }
        self.shared = Instant::now();
        for database in self.server.instance.store.selectable() {
            let uses = database.cells.usage.take_uses();
            if let Some(links) = self.server.links().filter(|_| !uses.is_empty()) {
                links.publish(database.number, Topic::ShardChannel, USES_CHANNEL, &uses);
            }
        }
    }

    /// Evicts keys and completes the indexes. Returns whether time ran out.
    fn work(&mut self, limits: &Limits) -> Result<bool, StoreError> {
        let begun = Instant::now();
        let end = begun + ROUND;
        let is_measuring = self.indexer.measure(begun + ROUND / 2)?;
        let allowed = self.allowed_fill(limits.fill(totals(writable(&self.server.instance))));
        while self.may_evict() && self.evict_batch(limits, allowed)? {
            if Instant::now() >= end {
                return Ok(true);
            }
        }
        let indexed = totals(self.server.instance.store.selectable()).keys;
        if is_measuring || indexed > limits.keys.saturating_add(limits.keys / 4) {
            return Ok(is_measuring);
        }
        self.indexer.scan(end)
    }

    /// Notes whether a link that has just connected still applies its backlog. Until then, the data can be larger than it
    /// will be, and keys can have an expiry that was removed long ago. Returns whether a full resync has ended.
    fn watch_links(&mut self) -> bool {
        let links = self.server.links().map_or_default(|links| links.status().0);
        let connections = links
            .iter()
            .map(|link| link.full_resyncs + link.partial_resyncs)
            .sum();
        let is_new = std::mem::replace(&mut self.connections, connections) != connections;
        let is_resyncing = links.iter().any(|link| link.state == LinkState::FullResync);
        if is_new || is_resyncing {
            self.behind_since.get_or_insert_with(Instant::now);
        }
        let is_behind = links.iter().any(|link| match link.state {
            LinkState::Streaming => link.lag_records > 0,
            state => state == LinkState::FullResync,
        });
        let longest = if is_behind { CATCH_UP_MAX } else { GRACE_TIME };
        self.behind_since.take_if(|since| since.elapsed() > longest);
        let count = (!is_resyncing).then(|| links.iter().map(|link| link.full_resyncs).sum());
        std::mem::replace(&mut self.full_resyncs, count) != count && !is_resyncing
    }

    /// Whether this instance may remove keys now.
    fn may_evict(&self) -> bool {
        let (server, instance) = (self.server, &self.server.instance);
        server.accepts_writes().is_ok()
            && self.behind_since.is_none()
            && server.paused().is_none()
            && instance.service() == Service::Open
            && instance.gate() == Gate::Open
            && !instance.tenure.has_lapsed(uptime_ms())
    }

    /// Returns the fill above which this master evicts.
    fn allowed_fill(&mut self, fill: f64) -> f64 {
        let instance = &self.server.instance;
        let since = self.over_since.unwrap_or_else(Instant::now);
        self.over_since = (fill > 1.0).then_some(since);
        let meta = instance.meta();
        let mut masters = meta.groups();
        masters.extend(
            writable(&self.server.instance).flat_map(|one| instance.members_of(one.number)),
        );
        match masters
            .range(..meta.server_id)
            .filter(|id| **id != ServerId::NONE)
            .count() as f64
        {
            0.0 => 1.0,
            _ if since.elapsed() < GRACE_TIME => f64::INFINITY,
            rank => 1.0 + rank / (rank + 1.0) / 8.0,
        }
    }

    /// Evicts the least valuable keys of a sample. Returns false if there is nothing to do.
    fn evict_batch(&self, limits: &Limits, allowed: f64) -> Result<bool, StoreError> {
        let (server, mut left) = (self.server, totals(writable(&self.server.instance)));
        let candidates = limits.candidates(left);
        if limits.fill(left) <= allowed || candidates == 0 {
            return Ok(false);
        }
        let Some(_step) = server.instance.work(Task::Eviction).begin() else {
            return Ok(false);
        };
        // Redis also compares with the best keys of earlier samples. Twice as many keys make up for that.
        let size = 2 * BATCH_KEYS as u64 * u64::from(limits.eviction.samples.clamp(1, 64));
        let (now, mut sample) = (server.instance.clock.now(), Vec::new());
        for database in writable(&self.server.instance) {
            let usage = &database.cells.usage;
            let share = (size * limits.candidates(usage.totals())).div_ceil(candidates);
            let keys = usage.sample(share as usize, limits.is_volatile());
            sample.extend(keys.into_iter().map(|key| (database, key)));
        }
        sample.sort_by_cached_key(|(_, key)| limits.worth(key, now));
        let is_needed = |(_, key): &(_, KeyUse)| {
            let is_over = limits.fill(left) > allowed;
            left.keys = left.keys.saturating_sub(1);
            left.bytes = left.bytes.saturating_sub(key.bytes());
            is_over
        };
        let chosen = sample.into_iter().take(BATCH_KEYS).take_while(is_needed);
        let mut chosen: Vec<_> = chosen.collect();
        chosen.sort_by_key(|(database, _)| database.number);
        for batch in chosen.chunk_by(|one, other| one.0.number == other.0.number) {
            let (database, hashes) = (batch[0].0, batch.iter().map(|(_, key)| key.hash));
            let done = database.evict_keys(hashes, limits.is_volatile(), now, |keys| {
                let evicted = &server.stats.evicted_keys;
                evicted.fetch_add(keys.len() as u64, Ordering::Relaxed);
                server.frontend.notifier.publish(
                    keys.iter()
                        .map(|key| KeyEvent::new(database.number, Event::EVICTED, key)),
                );
            });
            let flushed = database.flush_all();
            server.instance.announce_log();
            done.and(flushed)?;
            // A group that waits for an evicted stream gets an error.
            serve_ready(&server.instance, &server.frontend, database)?;
        }
        Ok(!chosen.is_empty())
    }
}

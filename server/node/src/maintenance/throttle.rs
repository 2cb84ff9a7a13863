//! Sets the write rate after each check of the memory: the lowest that memory, volume, replay, compaction, eviction and
//! merges allow.

use super::pacing::{Pacer, Sample, rate_for_eviction, rate_for_excess};
use crate::state::removals::{REMOVAL_TIME, RemovalRoom};
use std::time::{Duration, Instant};
use tandem_instance::Instance;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_store::disk::Space;

/// Write rate in bytes per second below which throttling is reported.
const NOTED_RATE: u64 = 128 << 20;
/// Time for which it is reported after a writer has waited.
const NOTED_TIME: Duration = Duration::from_secs(1);
/// Lowest write rate in bytes per second on a volume that is not full.
const RATE_MIN: u64 = 64_000;

/// The results of one check.
#[derive(Debug, Clone, Copy)]
pub(super) struct Findings {
    /// Size of all objects after unloading, and of those that only a checkpoint can free.
    pub(super) held_bytes: u64,
    pub(super) unsaved_bytes: u64,
    pub(super) hash_table_bytes: u64,
    pub(super) replay_cost: u64,
    pub(super) budget_bytes: u64,
    pub(super) is_checkpointing: bool,
    pub(super) space: Space,
    /// How far the eviction of keys is behind, from 0 to 1.
    pub(super) eviction_lag: f64,
}

#[derive(Debug)]
pub(super) struct Throttle {
    pacer: Pacer,
    begun: Instant,
    /// The total wait of writers at the last check, and when it last grew.
    waited: Duration,
    waited_at: Option<Instant>,
    lines: LogLimiter,
    merge_lines: LogLimiter,
}

impl Throttle {
    pub(super) fn new() -> Self {
        Self {
            pacer: Pacer::default(),
            begun: Instant::now(),
            waited: Duration::ZERO,
            waited_at: None,
            lines: LogLimiter::new(),
            merge_lines: LogLimiter::new(),
        }
    }

    pub(super) fn adjust(&mut self, instance: &Instance, found: Findings) {
        let databases = || instance.store.opened();
        self.pacer.observe(Sample {
            time: self.begun.elapsed(),
            // An object that is changed during its checkpoint counts as unsaved twice.
            unsaved_bytes: found.unsaved_bytes.min(found.held_bytes),
            hash_table_bytes: found.hash_table_bytes,
            replay_cost: found.replay_cost,
            logged: databases().map(|it| it.log.written().0).sum(),
            saved: databases().map(|it| it.replay_from().0).sum(),
            is_checkpointing: found.is_checkpointing,
        });
        let for_memory = rate_for_excess(found.held_bytes, found.budget_bytes);
        let for_checkpoint = self
            .pacer
            .rate_for_checkpoint(found.held_bytes, found.budget_bytes);
        let for_replay = self.pacer.rate_for_replay();
        let for_compaction = databases().filter_map(|it| it.write_rate_max()).min();
        let for_space = self.rate_for_space(instance, found.space);
        let for_disk = lowest([
            for_memory,
            for_checkpoint,
            for_replay,
            for_compaction,
            for_space,
        ]);
        let for_removals = rate_on_full_volume(instance);
        let for_disk = lowest([for_disk.map(|rate| rate.max(RATE_MIN)), for_removals]);

        let is_low = |rate: Option<u64>| rate.is_some_and(|rate| rate < NOTED_RATE);
        let has_waited = self.review_waits(instance.pressure.throttled());
        let is_short = is_low(for_memory) || (has_waited && is_low(for_disk));
        let for_merge = self.rate_for_merge(instance, has_waited);
        let rate = lowest([for_disk, for_merge, rate_for_eviction(found.eviction_lag)]);
        instance
            .pressure
            .end_check(found.held_bytes, rate, is_short);
        // Otherwise a few large removals could use up the reserve.
        let strict_time = for_removals.map_or(Duration::ZERO, |_| REMOVAL_TIME);
        instance.pressure.set_strict_time(strict_time);
        if is_short && let Some(omitted) = self.lines.admit() {
            tracing::warn!(
                memory_bytes = found.held_bytes,
                budget_bytes = found.budget_bytes,
                rate_for_memory = lowest([for_memory, for_checkpoint]),
                rate_for_replay = for_replay,
                rate_for_compaction = for_compaction,
                rate_for_space = for_space.or(for_removals),
                omitted,
                "throttling writers, because the disk is too slow or nearly full"
            );
        }
    }

    /// Returns the rate at which all merges catch up with the writers.
    fn rate_for_merge(&mut self, instance: &Instance, has_waited: bool) -> Option<u64> {
        let rates = instance.store.opened().filter_map(|it| it.catch_up_rate());
        let rate = rates.min()?.max(RATE_MIN);
        if has_waited && let Some(omitted) = self.merge_lines.admit() {
            tracing::warn!(
                rate,
                omitted,
                "throttling writers, until a merge has caught up with them"
            );
        }
        Some(rate)
    }

    fn rate_for_space(&self, instance: &Instance, space: Space) -> Option<u64> {
        if instance.is_short_of_space() {
            return None;
        }
        let reserve_bytes = instance.reserve.get().map_or(0, |it| it.bytes(space));
        let while_compacting = self.pacer.rate_for_space(space, reserve_bytes, true)?;
        if instance.store.opened().any(|it| it.is_compacting()) {
            return Some(while_compacting);
        }
        self.pacer.rate_for_space(space, reserve_bytes, false)
    }

    /// Takes the total wait of writers, and returns whether it has grown recently.
    fn review_waits(&mut self, waited: Duration) -> bool {
        if waited > self.waited {
            self.waited = waited;
            self.waited_at = Some(Instant::now());
        }
        self.waited_at.is_some_and(|at| at.elapsed() < NOTED_TIME)
    }
}

/// Returns the rate while only removals are accepted.
fn rate_on_full_volume(instance: &Instance) -> Option<u64> {
    let room = instance
        .is_short_of_space()
        .then(|| RemovalRoom::measure(instance))?;
    room.map(RemovalRoom::rate)
}

fn lowest<const N: usize>(rates: [Option<u64>; N]) -> Option<u64> {
    rates.into_iter().flatten().min()
}

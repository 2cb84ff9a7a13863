//! Computes the rates, in bytes of log per second, that memory, volume and the time to restart allow writers.
//!
//! All get their room back only when a checkpoint ends. Writers at full speed would use it up and then stand still, so
//! they get the room that is left, divided by a little more than the duration of a checkpoint:
//!
//! ```text
//! unpaced   ███▁▁▁▁▁███▁▁▁▁▁███▁▁▁▁▁
//! paced     ▄▄▄▃▃▃▃▃▄▄▄▃▃▃▃▃▄▄▄▃▃▃▃▃
//! ```

use std::time::Duration;
use tandem_store::Unsaved;
use tandem_store::disk::Space;

/// Largest excess as a fraction of the budget. Writers are almost stopped there.
const EXCESS_PART: u64 = 4;
/// Write rate at half of the largest excess.
const HALFWAY_RATE: f64 = (64 << 20) as f64;
/// Write rate that no writer reaches, and that therefore needs no limit.
const RATE_MAX: f64 = (4u64 << 30) as f64;
/// Number of checkpoints over which the room is spread. The rate then falls by half during one of them.
const HORIZON_CHECKPOINTS: f64 = 1.5;
/// Longest duration that a checkpoint is expected to take, so that a stall of the disk is soon forgotten.
const EXPECTED_MAX: Duration = Duration::from_mins(1);
/// Shortest time in which a checkpoint and a purge return the space of the log.
const PURGE_TIME_MIN: Duration = Duration::from_millis(500);
/// Fraction of their rate that writers keep if less is free than a compaction in progress needs.
const TRICKLE_PART: u64 = 64;
/// Largest assumed growth of memory per byte of log. The first change of a large object must not stop all writers.
const GROWTH_MAX: f64 = 16.0;
/// Largest cost of replaying the unsaved keys of a database, in new keys.
const REPLAY_COST_MAX: u64 = 2 << 20;
/// Cost of a key that the replay has to read.
const LOADED_COST: u64 = 4;
/// Fraction of the largest cost that is always left to writers, because exceeding it only delays a restart.
const REPLAY_ROOM_PART: u64 = 8;

/// The state of all databases at one check.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sample {
    /// Time since the first check.
    pub(super) time: Duration,
    /// Size of the objects that only a checkpoint can free.
    pub(super) unsaved_bytes: u64,
    pub(super) hash_table_bytes: u64,
    /// The highest [`replay_cost`] of a database.
    pub(super) replay_cost: u64,
    /// Sum of the ends of the logs.
    pub(super) logged: u64,
    /// Sum of the positions of the last checkpoints.
    pub(super) saved: u64,
    pub(super) is_checkpointing: bool,
}

/// Estimates the work of a restart. For small keys, the length of the log says little about it.
pub(super) fn replay_cost(unsaved: Unsaved) -> u64 {
    unsaved.created as u64 + LOADED_COST * unsaved.loaded as u64
}

/// How much an amount and the logs have grown in about the last second.
#[derive(Debug, Default)]
struct Growth {
    grown: f64,
    logged_bytes: f64,
}

impl Growth {
    /// Ignores an interval in which a checkpoint has lowered the amount.
    fn observe(&mut self, last: &Sample, sample: &Sample, amount: fn(&Sample) -> u64) {
        if sample.saved != last.saved || amount(sample) < amount(last) {
            return;
        }
        let passed = sample.time.saturating_sub(last.time);
        let kept = (-passed.as_secs_f64()).exp();
        let logged = sample.logged.saturating_sub(last.logged);
        self.grown = self.grown * kept + (amount(sample) - amount(last)) as f64;
        self.logged_bytes = self.logged_bytes * kept + logged as f64;
    }

    fn per_logged_byte(&self) -> f64 {
        self.grown / self.logged_bytes.max(1.0)
    }
}

/// Learns how long checkpoints take, and how much memory writes need.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    last: Sample,
    /// Duration of the current checkpoint so far, and the average of the recent ones.
    elapsed: Duration,
    expected: Duration,
    memory: Growth,
    replay: Growth,
}

impl Pacer {
    pub(super) fn observe(&mut self, sample: Sample) {
        let last = std::mem::replace(&mut self.last, sample);
        let passed = sample.time.saturating_sub(last.time);
        if !last.is_checkpointing {
            self.elapsed = Duration::ZERO;
        } else if sample.saved == last.saved {
            self.elapsed += passed;
        } else {
            let took = std::mem::take(&mut self.elapsed) + passed;
            self.expected = EXPECTED_MAX.min((self.expected + took) / 2);
        }
        self.memory.observe(&last, &sample, |it| it.unsaved_bytes);
        self.replay.observe(&last, &sample, |it| it.replay_cost);
    }

    /// Returns the time for which the room has to last.
    fn horizon(&self) -> Duration {
        let planned = self.expected.mul_f64(HORIZON_CHECKPOINTS);
        planned.max(self.elapsed.min(EXPECTED_MAX))
    }

    /// Returns the rate at which the memory outlasts the current checkpoint. `held` is the size after unloading.
    pub(super) fn rate_for_checkpoint(&self, held: u64, budget: u64) -> Option<u64> {
        if !self.last.is_checkpointing {
            return None;
        }
        // Above the budget, nothing more can be unloaded.
        let taken = if held > budget {
            held
        } else {
            // Keys are spread evenly, so all hash tables double at about the same time.
            budget.min(self.last.unsaved_bytes + 2 * self.last.hash_table_bytes)
        };
        let room = (budget + budget / EXCESS_PART).saturating_sub(taken);
        let growth = GROWTH_MAX.min(self.memory.per_logged_byte());
        limit(room as f64 / growth / self.horizon().as_secs_f64())
    }

    /// Returns the rate at which a restart stays short. Writers that outrun a checkpoint make the next one longer still,
    /// and a restart replays the log of both.
    pub(super) fn rate_for_replay(&self) -> Option<u64> {
        if !self.last.is_checkpointing {
            return None;
        }
        let left = REPLAY_COST_MAX.saturating_sub(self.last.replay_cost);
        let room = left.max(REPLAY_COST_MAX / REPLAY_ROOM_PART);
        limit(room as f64 / self.replay.per_logged_byte() / self.horizon().as_secs_f64())
    }

    /// Returns the rate at which the free space outlasts the next checkpoint and purge.
    pub(super) fn rate_for_space(
        &self,
        space: Space,
        reserve_bytes: u64,
        is_compacting: bool,
    ) -> Option<u64> {
        // Writes are refused below half a reserve, and on a volume that is really full they must get there soon.
        let kept_free = reserve_bytes / 4;
        let unsaved_log = self.last.logged.saturating_sub(self.last.saved);
        let next_run = unsaved_log.min(self.last.unsaved_bytes);
        let mut room = space.free_bytes.saturating_sub(kept_free + next_run);
        if is_compacting {
            let for_steps = space.compaction_bytes().max(reserve_bytes / 2);
            room = room.saturating_sub(for_steps).max(room / TRICKLE_PART);
        }
        // A write takes space in the log and in the tree.
        limit(room as f64 / 2.0 / self.horizon().max(PURGE_TIME_MIN).as_secs_f64())
    }
}

/// Returns the rate for objects that exceed their budget although all clean ones were unloaded.
pub(super) fn rate_for_excess(held: u64, budget: u64) -> Option<u64> {
    let excess_max = (budget / EXCESS_PART).max(1);
    rate_at(held.saturating_sub(budget) as f64 / excess_max as f64)
}

/// Returns the rate while the eviction of keys is behind by `lag`, from 0 to 1. Writers never stop, because a lowered
/// bound can take long to reach.
pub(super) fn rate_for_eviction(lag: f64) -> Option<u64> {
    rate_at(lag * 0.875)
}

/// Returns the rate at a share of the largest excess.
fn rate_at(share: f64) -> Option<u64> {
    let left = (1.0 - share).max(0.0) / share;
    limit(HALFWAY_RATE * left * left)
}

/// Converts a rate. A division by zero means that there is no limit.
fn limit(rate: f64) -> Option<u64> {
    (rate < RATE_MAX).then_some(rate as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const BUDGET: u64 = 200 * MIB;
    const DISK_RATE: u64 = 20 * MIB;

    /// Simulates a writer whose objects take `growth` times their log. Returns the bytes of each second, once the
    /// first checkpoints have ended.
    fn simulate(offered_rate: u64, growth: u64) -> Vec<u64> {
        let mut pacer = Pacer::default();
        let mut sample = Sample::default();
        let mut at_start = sample;
        let mut unwritten = 0u64;
        let mut seconds = vec![0; 90];
        for tick in 0..100 * seconds.len() {
            unwritten = unwritten.saturating_sub(DISK_RATE / 100);
            if sample.is_checkpointing && unwritten == 0 {
                sample.unsaved_bytes -= at_start.unsaved_bytes;
                sample.saved = at_start.logged;
                sample.is_checkpointing = false;
            }
            if !sample.is_checkpointing && sample.unsaved_bytes > BUDGET / 4 {
                at_start = sample;
                unwritten = sample.unsaved_bytes;
                sample.is_checkpointing = true;
            }
            pacer.observe(sample);
            let limits = [
                pacer.rate_for_checkpoint(sample.unsaved_bytes, BUDGET),
                rate_for_excess(sample.unsaved_bytes, BUDGET),
            ];
            let written = limits.into_iter().flatten().fold(offered_rate, u64::min) / 100;
            sample.time += Duration::from_millis(10);
            sample.logged += written;
            sample.unsaved_bytes += written * growth;
            assert!(sample.unsaved_bytes <= BUDGET + BUDGET / EXCESS_PART);
            seconds[tick / 100] += written;
        }
        seconds.split_off(30)
    }

    #[test]
    fn a_fast_writer_keeps_the_disk_busy_and_never_falls_to_half_its_mean() {
        for growth in [1, 4] {
            let seconds = simulate(10 * DISK_RATE, growth);
            let mean = seconds.iter().sum::<u64>() / seconds.len() as u64;
            assert!(mean * growth > DISK_RATE * 9 / 10, "{seconds:?}");
            assert!(seconds.iter().all(|bytes| *bytes > mean / 2), "{seconds:?}");
        }
    }

    #[test]
    fn a_writer_that_the_disk_can_follow_is_not_slowed() {
        assert_eq!(simulate(18_000_000, 1), [18_000_000; 60]);
    }

    #[test]
    fn writers_leave_room_for_the_hash_tables_to_double() {
        let rate_beside = |hash_table_bytes| {
            let mut pacer = Pacer::default();
            for second in 0..=10 {
                pacer.observe(Sample {
                    time: Duration::from_secs(second),
                    unsaved_bytes: 5 * MIB * second,
                    hash_table_bytes,
                    logged: 5 * MIB * second,
                    is_checkpointing: true,
                    ..Sample::default()
                });
            }
            pacer.rate_for_checkpoint(50 * MIB + hash_table_bytes, BUDGET)
        };
        assert_eq!(rate_beside(0), Some(20 * MIB));
        assert_eq!(rate_beside(50 * MIB), Some(10 * MIB));
        assert_eq!(rate_beside(140 * MIB), Some(5 * MIB));
    }

    #[test]
    fn a_writer_of_small_keys_does_not_outrun_the_checkpoints() {
        const RECORD_BYTES: u64 = 50;
        const SAVED_PER_TICK: u64 = 2_000;
        let mut pacer = Pacer::default();
        let mut sample = Sample::default();
        let mut logged_at_start = 0;
        let mut unwritten = 0u64;
        for _tick in 0..10_000 {
            unwritten = unwritten.saturating_sub(SAVED_PER_TICK);
            if unwritten == 0 {
                sample.saved = logged_at_start;
                logged_at_start = sample.logged;
                unwritten = std::mem::take(&mut sample.replay_cost);
                sample.is_checkpointing = true;
            }
            pacer.observe(sample);
            let allowed = pacer.rate_for_replay().unwrap_or(u64::MAX) / 100 / RECORD_BYTES;
            let keys = allowed.min(3 * SAVED_PER_TICK);
            sample.time += Duration::from_millis(10);
            sample.logged += keys * RECORD_BYTES;
            sample.replay_cost += keys;
            assert!((sample.logged - sample.saved) / RECORD_BYTES < 2 * REPLAY_COST_MAX);
        }
        assert!(sample.logged / RECORD_BYTES > 9_000 * SAVED_PER_TICK);
    }

    #[test]
    fn the_write_rate_falls_as_the_excess_grows() {
        let rates = [300, 400, 425, 450, 600].map(|held| rate_for_excess(held * MIB, 400 * MIB));
        assert_eq!(
            rates,
            [None, None, Some(576 * MIB), Some(64 * MIB), Some(0)]
        );
        assert_eq!(rate_for_excess(1, 0), Some(0));
    }

    #[test]
    fn writers_reach_a_full_volume_unless_compaction_may_free_space() {
        let space = Space {
            free_bytes: MIB,
            total_bytes: 64 * MIB,
        };
        let pacer = Pacer::default();
        assert_eq!(pacer.rate_for_space(space, 2 * MIB, false), Some(MIB / 2));
        assert_eq!(pacer.rate_for_space(space, 2 * MIB, true), Some(MIB / 128));
        assert_eq!(pacer.rate_for_space(Space::UNBOUNDED, 2 * MIB, true), None);
    }
}

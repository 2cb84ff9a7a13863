//! Limits the memory for objects.
//!
//! ```text
//! dirty      0 ── ¼ of the budget: a checkpoint begins, which makes them clean, if ¾ are in use ── ½: in any case
//! in memory  0 ───────────────────── 1: clean and cold ones are unloaded ── 1¼
//!                                       writers slow down, the more the further it is exceeded
//! ```

use super::cache::Cache;
use super::pacing::replay_cost;
use super::throttle::{Findings, Throttle};
use super::trim;
use super::upkeep::{Checkpoints, checkpoint, is_checkpoint_safe};
use crate::state::server::Server;
use crate::stats::Stats;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tandem_config::DirectReads;
use tandem_instance::Instance;
use tandem_instance::base::background::Task;
use tandem_instance::base::memory;
use tandem_store::Unsaved;
use tandem_store::disk::Space;
use tandem_store::hash::{SLICES, STRIPES};
use tandem_store::tree::Bypass;

/// Fraction of the budget above which dirty objects are written.
const DIRTY_PART: usize = 4;
/// Fraction of the budget below which the dirty objects of a database are too few to make room.
const SMALL_PART: usize = 16;
/// Memory of an open database without its objects. Like its filters, it cannot be unloaded.
const DATABASE_BYTES: u64 = 96 << 10;
/// Longest interval between checks.
const PERIOD: Duration = Duration::from_millis(100);
/// Longest interval while the budget is exceeded, or during a checkpoint, which can make writers copy leaves.
const PERIOD_OVER: Duration = Duration::from_millis(10);
/// Interval between measurements of the memory limit and of the usage.
const PERIOD_MEASURE: Duration = Duration::from_secs(1);
/// Free space below which checks become no more frequent.
const ROOM_BYTES_MIN: u64 = 2 << 20;

/// The objects of all databases.
struct Objects {
    held_bytes: usize,
    unsaved_bytes: usize,
    hash_table_bytes: usize,
    /// The highest one of any database.
    replay_cost: u64,
    /// Whether a checkpoint is in progress.
    is_writing: bool,
}

/// Runs until stopped.
pub(crate) fn run(server: &Server) {
    let (instance, stats) = (&*server.instance, &server.stats);
    let mut cache = Cache::new(server);
    let (mut hand, mut period) = (0, Duration::ZERO);
    let mut small = Checkpoints::default();
    let mut throttle = Throttle::new();
    let mut measure_at = Instant::now();
    while instance.pressure.rest(period) {
        let round = cache.round();
        let begun = Instant::now();
        if begun >= measure_at {
            measure(instance, stats);
            measure_at = begun + PERIOD_MEASURE;
        }
        let total = memory::total_bytes(instance.config.read().maxmemory);
        let engine = &instance.store.engine;
        engine.limit_filters(memory::filter_bytes_max(total));
        let databases_bytes = instance.store.opened().count() as u64 * DATABASE_BYTES;
        let budget = memory::beside_filters(total, engine.filter_bytes());
        let budget = budget - databases_bytes.min(budget / 2);
        let resident = memory::Resident::read();
        engine.set_bypass(bypass(instance, resident.total_bytes));
        let target = memory::unload_target(total, budget, resident.anonymous_bytes);
        let objects = write_dirty(instance, budget as usize, &mut small);
        let writing = if objects.is_writing {
            objects.unsaved_bytes
        } else {
            0
        };
        let held = objects.held_bytes + round.index_bytes as usize;
        let space = instance.store.space().unwrap_or(Space::UNBOUNDED);
        let room = budget.min(space.free_bytes.max(ROOM_BYTES_MIN));
        instance.pressure.begin_check(held as u64, room);
        let held = unload(instance, stats, held, target as usize, &mut hand);
        let limits = memory::load_limits(total, target.saturating_sub(held as u64));
        for database in instance.store.opened() {
            database.cells.limit_loads(limits);
        }
        if target < budget {
            trim::run();
        }
        // While the process is too large, objects that wait for a checkpoint get less room, too.
        let budget = budget - (budget - target).min(writing as u64 / 3 * 2);
        let found = Findings {
            held_bytes: held as u64,
            unsaved_bytes: objects.unsaved_bytes as u64,
            hash_table_bytes: objects.hash_table_bytes as u64,
            replay_cost: objects.replay_cost,
            budget_bytes: budget,
            is_checkpointing: objects.is_writing,
            space,
            eviction_lag: round.lag,
        };
        throttle.adjust(instance, found);
        period = if round.has_work {
            // The check of the memory takes at most half of the time.
            begun.elapsed()
        } else if held as u64 > budget || writing > 0 {
            // If few objects can be unloaded, the search takes long, so pauses get longer.
            PERIOD_OVER.max(2 * begun.elapsed())
        } else {
            PERIOD
        };
    }
}

/// Returns when reads bypass the page cache, which can have the memory that the process leaves.
fn bypass(instance: &Instance, resident_bytes: u64) -> Bypass {
    let setting = instance.config.read().direct_reads;
    match setting {
        DirectReads::No => Bypass::Never,
        DirectReads::Yes => Bypass::Always,
        DirectReads::Auto => {
            Bypass::Beyond(memory::available().bytes.saturating_sub(resident_bytes))
        }
    }
}

/// Measures in the background, so that a probe of the operator never waits for the store.
fn measure(instance: &Instance, stats: &Stats) {
    memory::refresh_available();
    let log_bytes: u64 = instance.store.opened().map(|one| one.log.bytes()).sum();
    let disk_bytes = instance.store.table_bytes() + log_bytes;
    stats.disk_bytes.store(disk_bytes, Ordering::Relaxed);
    stats
        .memory_bytes
        .store(memory::resident_bytes(), Ordering::Relaxed);
}

/// Starts a checkpoint of the database with the most dirty objects if there are many in total. If even that one has
/// few, all databases with at least half as many get one.
fn write_dirty(instance: &Instance, budget: usize, small: &mut Checkpoints) -> Objects {
    let mut held = 0;
    let mut total = Unsaved::default();
    let mut highest_cost = 0;
    let mut worthy = Vec::new();
    let mut is_writing = small.is_running();
    for database in instance.store.opened() {
        let (bytes, unsaved) = database.memory();
        held += bytes;
        is_writing |= database.is_checkpointing();
        total += unsaved;
        highest_cost = highest_cost.max(replay_cost(unsaved));
        if unsaved.is_slow_to_replay(database.unsaved_log())
            && is_checkpoint_safe(instance, database)
        {
            checkpoint(instance, database);
        }
        if unsaved.is_worth_writing(0, database.unsaved_log()) {
            worthy.push((unsaved.dirty, database));
        }
    }
    // While the data fits into memory, a checkpoint would only write the same hot objects again and again.
    let is_short = held > budget - budget / DIRTY_PART || total.dirty > budget / 2;
    if is_short && total.dirty > budget / DIRTY_PART {
        worthy.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        match worthy.first() {
            Some((most, database)) if *most >= budget / SMALL_PART => {
                checkpoint(instance, database);
            }
            Some((most, _)) => {
                let many = worthy.iter().take_while(|(bytes, _)| *bytes >= most / 2);
                small.begin(instance, many.map(|(_, database)| *database));
            }
            None => {}
        }
        is_writing |= !worthy.is_empty();
    }
    Objects {
        held_bytes: held,
        unsaved_bytes: total.dirty + total.flushing,
        hash_table_bytes: total.tables,
        replay_cost: highest_cost,
        is_writing,
    }
}

/// Unloads clean and unused objects until `held` has dropped to the target or none are left. `hand`
/// is the position of the clock algorithm. Returns the remaining size.
fn unload(
    instance: &Instance,
    stats: &Stats,
    mut held: usize,
    target: usize,
    hand: &mut usize,
) -> usize {
    if held <= target {
        return held;
    }
    let Some(_step) = instance.work(Task::Unload).begin() else {
        return held;
    };
    // The slices of the current stripe that may hold clean objects, by database.
    let mut occupied = Vec::new();
    // Two rounds: the first clears the marks of recently used objects.
    for _ in 0..2 * STRIPES * SLICES {
        if held <= target {
            break;
        }
        let position = *hand % (STRIPES * SLICES);
        *hand = position + 1;
        let (stripe, slice) = (position / SLICES, position % SLICES);
        if slice == 0 || occupied.is_empty() {
            let databases = instance.store.opened();
            occupied = databases
                .map(|one| (one, one.cells.unloadable(stripe)))
                .collect();
        }
        for (database, _) in occupied.iter().filter(|(_, set)| set & (1 << slice) != 0) {
            let (cells, wanted) = (&database.cells, held.saturating_sub(target));
            let gained = cells.unload_slice(stripe, slice, wanted);
            held = held.saturating_sub(gained);
            let unloaded = &stats.unloaded;
            unloaded.fetch_add(u64::from(gained > 0), Ordering::Relaxed);
        }
    }
    held
}

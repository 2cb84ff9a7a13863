//! Decides which steps are due, from a version, its samples and the free space. Does no I/O.
//!
//! While there is too much garbage, a cursor goes round the keys and *collects* one range of all runs at a time. The
//! range ahead of it has waited longest, so it has about twice the average garbage. The cursor skips ranges with little,
//! such as cold keys beside a busy queue.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use lsm_tree::{Slice, TableId};

use super::garbage::{Amounts, Samples};
use super::job::{Job, Task};
use super::tiers::{Availability, INPUTS_MAX, RunSize, Tiers};
use crate::disk::Space;
use crate::tree::files::Files;
use crate::tree::piece::Piece;
use crate::tree::run_writer::{SPARE_BYTES, table_bytes};
use crate::tree::version::{Run, Version, key_range};

const STEP_BYTES_MAX: u64 = if cfg!(test) { 64 << 10 } else { 64 << 20 };
/// Fraction of the live data that may be garbage if the volume has room for it.
const GARBAGE_PART: u64 = 5;
/// Fraction of the live data that may be garbage even on a full volume.
const GARBAGE_PART_TIGHT: u64 = 128;
/// Least garbage that is worth a step, if the volume has room for it.
const GARBAGE_BYTES_MIN: u64 = if cfg!(test) { 32 << 10 } else { 512 << 10 };
/// Free space that is enough for the log and the run of a checkpoint of the least size.
const WRITERS_BYTES: u64 = 128 << 20;
/// Number of runs up to which no merge begins during a collection, which empties the newer runs anyway.
const RUNS_COLLECTING_MAX: usize = 28;
/// Fraction of a table that its rewrite must free.
const REWRITE_PART: u64 = 16;

/// The reason why a step that is due cannot run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    Room,
    Damage,
}

/// The state of a tree and its volume.
pub(super) struct Situation<'s> {
    version: &'s Version,
    samples: &'s Samples,
    damaged: &'s BTreeSet<TableId>,
    /// Tables below this id were written before the start, perhaps with another size.
    first_new_table: TableId,
    pub(super) amounts: Amounts,
    pub(super) garbage_bytes_max: u64,
    /// Whether the garbage exceeds this tree's share of the free space.
    is_tight: bool,
    /// Space that compaction may use.
    room_bytes: u64,
    /// Space that a rewrite may use. It returns more than it takes, and the log has the reserve meanwhile.
    rewrite_room_bytes: u64,
    table_bytes: u64,
    step_bytes: u64,
}

impl<'s> Situation<'s> {
    pub(super) fn new(
        files: &Files,
        version: &'s Version,
        samples: &'s Samples,
        damaged: &'s BTreeSet<TableId>,
        space: Space,
    ) -> Self {
        let mut amounts = samples.amounts(version);
        let share = files.share_of(version);
        let affordable = affordable_bytes(space, share).saturating_sub(amounts.spared);
        let allowed = affordable.clamp(
            amounts.live / GARBAGE_PART_TIGHT,
            amounts.live / GARBAGE_PART,
        );
        let is_tight = affordable < amounts.garbage();
        if !is_tight {
            // A merge frees these tables by itself.
            let merging = merges(version)
                .into_iter()
                .flat_map(|runs| &version.runs[runs]);
            amounts.trimmed -= merging.map(Run::trimmed_bytes).sum::<u64>();
        }
        let least = affordable.clamp(GARBAGE_BYTES_MIN / 8, GARBAGE_BYTES_MIN);
        // The log keeps growing during a step.
        let spare_bytes = SPARE_BYTES.max(space.free_bytes / 3);
        let room_bytes = space.free_bytes.saturating_sub(spare_bytes);
        let table_bytes = table_bytes(space, version.bytes());
        Self {
            version,
            samples,
            damaged,
            first_new_table: files.first_new_table,
            amounts,
            garbage_bytes_max: allowed.max(least),
            is_tight,
            room_bytes,
            rewrite_room_bytes: space.free_bytes - space.free_bytes / 8,
            table_bytes,
            step_bytes: ((room_bytes as f64 * share) as u64 / 4)
                .min(STEP_BYTES_MAX)
                .max(table_bytes),
        }
    }

    /// Returns the next step of each piece of work that is due, or what prevents it.
    pub(super) fn plan(&self) -> Vec<Result<Job, Obstacle>> {
        // Any other step would trim more tables, and the merges of several trees could fill the volume together.
        if self.is_tight
            && let Some(job) = self.free_trimmed_table()
        {
            return vec![Ok(job)];
        }
        let mut due = Vec::new();
        let has_garbage = self.version.cursor.is_requested || self.excess_bytes() > 0;
        let removal = has_garbage.then(|| self.remove_garbage());
        let is_collecting = matches!(&removal, Some(Ok(job)) if job.task == Task::Collect);
        let may_defer =
            is_collecting && !self.is_tight && self.version.runs.len() <= RUNS_COLLECTING_MAX;
        if !may_defer && self.tiers().has_too_many_runs() {
            due.push(self.begin_merge().ok_or(Obstacle::Room));
        }
        for runs in merges(self.version) {
            due.push(self.continue_merge(runs));
        }
        due.extend(removal);
        due
    }

    /// Returns about how much compaction has to read until nothing is due.
    pub(super) fn pending_bytes(&self) -> u64 {
        let runs = self.version.runs.iter();
        let cursor = &self.version.cursor;
        if cursor.is_requested {
            let pieces = runs.flat_map(|run| run.pieces_from(&cursor.key));
            return pieces.map(Piece::bytes).sum();
        }
        let draining: u64 = runs.filter(|run| run.is_draining).map(Run::bytes).sum();
        let share = self.excess_bytes() as f64 / self.amounts.garbage().max(1) as f64;
        draining + (self.amounts.total() as f64 * share) as u64
    }

    fn excess_bytes(&self) -> u64 {
        self.amounts
            .garbage()
            .saturating_sub(self.garbage_bytes_max)
    }

    fn job(&self, task: Task, runs: Range<usize>, keys: Range<Slice>) -> Job {
        Job {
            task,
            runs,
            keys,
            table_bytes: self.table_bytes,
            step_bytes: self.step_bytes,
        }
    }

    fn is_damaged(&self, piece: &Piece) -> bool {
        self.damaged.contains(&piece.guide.table.id())
    }

    fn has_damage(&self, run: &Run) -> bool {
        run.pieces.iter().any(|piece| self.is_damaged(piece))
    }

    fn tiers(&self) -> Tiers {
        let merges = merges(self.version);
        let size_of = |(index, run): (usize, &Run)| RunSize {
            bytes: run.bytes(),
            largest_piece_bytes: run.pieces.iter().map(Piece::bytes).max().unwrap_or(0),
            availability: if self.has_damage(run) {
                Availability::Damaged
            } else if merges.iter().any(|merge| merge.contains(&index)) {
                Availability::Merging
            } else {
                Availability::Free
            },
        };
        Tiers {
            runs: self.version.runs.iter().enumerate().map(size_of).collect(),
            room_bytes: self.room_bytes,
            step_bytes: self.step_bytes,
        }
    }

    /// Returns the first step of the best merge. If none has room, returns a step after which merges need less.
    fn begin_merge(&self) -> Option<Job> {
        match self.tiers().best_merge() {
            Some(runs) => Some(self.merge_step(runs)),
            None => self.split_large_table(),
        }
    }

    fn continue_merge(&self, runs: Range<usize>) -> Result<Job, Obstacle> {
        let inputs = &self.version.runs[runs.clone()];
        if inputs.iter().any(|run| self.has_damage(run)) {
            return Err(Obstacle::Damage);
        }
        if self.step_bytes >= self.room_bytes {
            return Err(Obstacle::Room);
        }
        Ok(self.merge_step(runs))
    }

    /// A merge empties its newer runs from the front, so it continues at their first key.
    fn merge_step(&self, runs: Range<usize>) -> Job {
        let inputs = &self.version.runs[runs.clone()];
        let (target, newer) = inputs.split_last().expect("a merge has a target");
        let keys = key_range(newer).expect("a merge has at least two runs");
        let start = start_of_piece(target, &keys.start);
        let last = target.piece_at(&keys.end);
        let end = last.map_or(keys.end, |piece| piece.keys.end.clone());
        self.job(Task::Merge, runs, start..end)
    }

    /// Returns a rewrite if there is too much garbage, and most of it is in trimmed tables.
    fn free_trimmed_table(&self) -> Option<Job> {
        if self.excess_bytes() == 0 || self.amounts.trimmed <= self.amounts.obsolete {
            return None;
        }
        self.rewrite_worst_table()
    }

    fn remove_garbage(&self) -> Result<Job, Obstacle> {
        if let Some(job) = self.free_trimmed_table() {
            return Ok(job);
        }
        match self.collect() {
            Ok(job) => Ok(job),
            Err(Obstacle::Damage) => self.rewrite_worst_table().ok_or(Obstacle::Damage),
            // With smaller tables, a collection needs less room.
            Err(Obstacle::Room) => (self.rewrite_worst_table())
                .or_else(|| self.split_large_table())
                .ok_or(Obstacle::Room),
        }
    }

    fn collect(&self) -> Result<Job, Obstacle> {
        let runs = &self.version.runs;
        let keys = self.range_to_collect()?;
        // Each of these tables keeps its space until the cursor has passed its end, so there must remain room to
        // rewrite any of them.
        let next_pieces = runs
            .iter()
            .filter_map(|run| run.pieces_from(&keys.start).first());
        let needed_bytes = next_pieces.map(Piece::bytes).max().unwrap_or(0) + self.step_bytes;
        if runs.len() > INPUTS_MAX || needed_bytes >= self.room_bytes {
            return Err(Obstacle::Room);
        }
        Ok(self.job(Task::Collect, 0..runs.len(), keys))
    }

    fn range_to_collect(&self) -> Result<Range<Slice>, Obstacle> {
        let cursor = &self.version.cursor;
        if cursor.is_requested {
            return Ok(self.intact_range_from(cursor.key.clone()));
        }
        let oldest = self
            .version
            .runs
            .last()
            .expect("nothing is due in an empty tree");
        let start = if self.version.runs.iter().any(|run| self.has_damage(run)) {
            self.next_intact_garbage(oldest).ok_or(Obstacle::Damage)?
        } else if !self.samples.is_rich_from(&cursor.key)
            && let Some(richest) = self.samples.richest()
        {
            start_of_piece(oldest, richest)
        } else {
            cursor.key.clone()
        };
        let mut keys = self.intact_range_from(start);
        if let Some(spared) = self.samples.next_spared(&keys.start) {
            keys.end = keys.end.min(spared.clone());
        }
        Ok(keys)
    }

    fn damaged_ranges(&self) -> Vec<&Range<Slice>> {
        let pieces = self.version.runs.iter().flat_map(|run| &run.pieces);
        pieces
            .filter(|it| self.is_damaged(it))
            .map(|it| &it.keys)
            .collect()
    }

    /// Returns the first range from a key on that overlaps no damaged piece. It is empty at the end of the tree.
    fn intact_range_from(&self, mut start: Slice) -> Range<Slice> {
        let damaged = self.damaged_ranges();
        while let Some(keys) = damaged.iter().find(|keys| keys.contains(&start)) {
            start = keys.end.clone();
        }
        let all = key_range(&self.version.runs).expect("no run is empty");
        let later = damaged
            .iter()
            .map(|keys| &keys.start)
            .filter(|key| **key > start);
        let end = later.min().unwrap_or(&all.end).clone();
        start.min(all.end)..end
    }

    /// Returns a key before the next garbage outside the damaged ranges, if there is enough of that.
    fn next_intact_garbage(&self, oldest: &Run) -> Option<Slice> {
        let damaged = self.damaged_ranges();
        let is_intact = |key: &&Slice| !damaged.iter().any(|keys| keys.contains(*key));
        let garbage: Vec<&Slice> = self.samples.garbage_keys().filter(is_intact).collect();
        if garbage.len() as u64 * self.samples.spacing() <= self.garbage_bytes_max / 2 {
            return None;
        }
        let cursor = &self.version.cursor.key;
        let next = garbage[garbage.partition_point(|key| *key < cursor) % garbage.len()];
        let limits = damaged.iter().map(|keys| &keys.end).chain([cursor]);
        let passed = limits.filter(|key| *key <= next).cloned();
        Some(passed.fold(start_of_piece(oldest, next), Ord::max))
    }

    /// Iterates over the readable pieces, with the positions of their runs.
    fn pieces(&self) -> impl Iterator<Item = (usize, &Piece)> {
        let runs = self.version.runs.iter().enumerate();
        let pieces = runs.flat_map(|(index, run)| run.pieces.iter().map(move |it| (index, it)));
        pieces.filter(|(_, piece)| !self.is_damaged(piece))
    }

    /// Returns the rewrite that frees the most, among those that have room.
    fn rewrite_worst_table(&self) -> Option<Job> {
        let hidden = self.samples.hidden_bytes();
        let mut used = BTreeMap::<TableId, u64>::new();
        for (_, piece) in self.pieces() {
            *used.entry(piece.guide.table.id()).or_default() += piece.bytes();
        }
        let rewrites = self.pieces().filter_map(|(run, piece)| {
            let id = piece.guide.table.id();
            let live_bytes = used[&id].saturating_sub(hidden.get(&id).copied().unwrap_or(0));
            let needed_bytes = used[&id].min(live_bytes + 4 * self.samples.spacing());
            let freed_bytes = piece.guide.bytes() - live_bytes;
            let is_worthwhile = freed_bytes > piece.guide.bytes() / REWRITE_PART;
            (is_worthwhile && needed_bytes < self.rewrite_room_bytes).then_some((
                freed_bytes,
                run,
                piece,
            ))
        });
        let (_, run, piece) = rewrites.max_by_key(|(freed_bytes, ..)| *freed_bytes)?;
        Some(self.rewrite(run, piece))
    }

    fn split_large_table(&self) -> Option<Job> {
        let (run, piece) = self.pieces().find(|(_, piece)| {
            // A new table is large only because of a large row.
            piece.guide.table.id() < self.first_new_table
                && (2 * self.table_bytes..self.room_bytes).contains(&piece.bytes())
        })?;
        Some(self.rewrite(run, piece))
    }

    fn rewrite(&self, run: usize, piece: &Piece) -> Job {
        self.job(Task::Rewrite, run..run + 1, piece.keys.clone())
    }
}

/// Returns the garbage for which a volume has room, for a tree with this share of all trees.
fn affordable_bytes(space: Space, share: f64) -> u64 {
    let for_writers = space
        .free_bytes
        .saturating_sub(space.compaction_bytes().max(SPARE_BYTES));
    // The garbage of all trees may take as much as is left for writers, and more once they have enough.
    let surplus = for_writers.saturating_sub(WRITERS_BYTES);
    ((for_writers as f64 + 2.0 * surplus as f64) * share) as u64
}

/// Returns how much garbage may be spared, which leaves room for the usual amount.
pub(super) fn spared_bytes_max(files: &Files, version: &Version, space: Space) -> u64 {
    let affordable = affordable_bytes(space, files.share_of(version));
    affordable.saturating_sub(version.bytes() / GARBAGE_PART) / 2
}

/// Moves a key back to the start of the piece that includes it, so that a step does not cut that piece in two.
fn start_of_piece(run: &Run, key: &Slice) -> Slice {
    let piece = run.piece_at(key);
    piece.map_or(key, |piece| &piece.keys.start).clone()
}

/// Returns the positions of the runs of each merge in progress.
fn merges(version: &Version) -> Vec<Range<usize>> {
    let mut merges = Vec::new();
    let mut start = 0;
    for group in version.runs.split_inclusive(|run| !run.is_draining) {
        if group.len() > 1 {
            merges.push(start..start + group.len());
        }
        start += group.len();
    }
    merges
}

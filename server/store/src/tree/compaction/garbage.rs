//! Measures how much of a tree is garbage, and where.
//!
//! A *sample* is the row at a random byte of the tables, so large and small rows count by the space that they take. It
//! is garbage if it is a tombstone, or once a newer run has its key. About a thousand samples give the share of garbage
//! with a standard error below 2 % of the tree, for any size and any kind of row. They are drawn again after a restart.
//!
//! Pages are numbered in the order of their writing, so a range of them only ever loses live rows. Their garbage is
//! *spared* until most of its range is garbage, because collecting it then copies little.

use std::collections::{BTreeMap, BTreeSet};

use lsm_tree::{Slice, TableId};

use crate::background::yield_core;
use crate::tree::pages::first_row;
use crate::tree::piece::Piece;
use crate::tree::version::{Run, RunId, Version, is_hidden_by};

/// Number of samples of a large tree. They are drawn again when its size has doubled or halved.
const SAMPLES: u64 = 1024;
/// Least number of bytes for each sample.
const SPACING_MIN: u64 = if cfg!(test) { 2 << 10 } else { 64 << 10 };
/// The density of garbage is compared among windows of this fraction of the samples.
const WINDOW_PART: usize = 16;
/// Garbage among pages is spared while more than this fraction of the nearest samples is live.
const LIVE_PART_SPARED: usize = 3;
/// Number of those samples on each side.
const NEIGHBOURS: usize = 16;
/// Number of rewrites after which all samples are drawn again.
const REWRITES_MAX: u32 = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Live,
    /// Only a merge with all older runs can remove it.
    Tombstone,
    /// A newer run has the key.
    Hidden,
}

struct Sample {
    key: Slice,
    run: RunId,
    table: TableId,
    fate: Fate,
    is_spared: bool,
}

impl Sample {
    fn is_live(&self) -> bool {
        self.fate == Fate::Live
    }

    /// Whether it is garbage that should be removed.
    fn is_garbage(&self) -> bool {
        !self.is_live() && !self.is_spared
    }

    fn is_in(&self, version: &Version) -> bool {
        let run = version.runs.iter().find(|run| run.id == self.run);
        let piece = run.and_then(|run| run.piece_at(&self.key));
        piece.is_some_and(|piece| piece.guide.table.id() == self.table)
    }
}

/// The size of a tree's rows on disk, by their use.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Amounts {
    pub(super) live: u64,
    /// Tombstones and hidden rows, unless they are spared.
    pub(super) obsolete: u64,
    /// Those that are spared. They count neither as garbage nor in the total.
    pub(super) spared: u64,
    /// The parts of tables that are in no piece.
    pub(super) trimmed: u64,
}

impl Amounts {
    pub(super) fn garbage(self) -> u64 {
        self.obsolete + self.trimmed
    }

    pub(super) fn total(self) -> u64 {
        self.live + self.garbage()
    }
}

/// The samples of one tree.
pub(super) struct Samples {
    /// In the order of their keys.
    rows: Vec<Sample>,
    /// Average number of bytes for each sample.
    spacing: u64,
    /// Number of bytes of new tables before the next sample.
    gap: u64,
    sampled: BTreeSet<TableId>,
    /// The newest run with which the samples were compared.
    compared: Option<RunId>,
    rewrites: u32,
    random: fastrand::Rng,
}

impl Default for Samples {
    fn default() -> Self {
        Self {
            rows: Vec::new(),
            spacing: SPACING_MIN,
            gap: SPACING_MIN / 2,
            sampled: BTreeSet::new(),
            compared: None,
            rewrites: 0,
            random: fastrand::Rng::with_seed(0),
        }
    }
}

impl Samples {
    /// Catches up with a version. Must precede each step, which can move new rows into a run that was already compared.
    pub(super) fn update(&mut self, version: &Version) {
        let spacing = SPACING_MIN.max(version.bytes() / SAMPLES);
        let has_similar_size = (self.spacing / 2..self.spacing * 2).contains(&spacing);
        if !has_similar_size || self.rewrites >= REWRITES_MAX {
            *self = Self {
                spacing,
                random: self.random.fork(),
                ..Self::default()
            };
        }
        self.rows.retain(|sample| sample.is_in(version));
        let count = version
            .runs
            .partition_point(|run| Some(run.id) > self.compared);
        for sample in &mut self.rows {
            if sample.fate != Fate::Hidden && is_hidden_by(&version.runs[..count], &sample.key) {
                sample.fate = Fate::Hidden;
            }
            yield_core();
        }
        for (index, run) in version.runs.iter().enumerate() {
            for piece in &run.pieces {
                if !self.sampled.contains(&piece.guide.table.id()) {
                    self.draw(piece, run.id, &version.runs[..index]);
                }
            }
        }
        self.rows.sort_by(|a, b| a.key.cmp(&b.key));
        self.sampled = version.tables().map(|guide| guide.table.id()).collect();
        self.compared = version.runs.first().map(|run| run.id);
    }

    fn draw(&mut self, piece: &Piece, run: RunId, newer: &[Run]) {
        let mut offset = piece.offsets.start + self.gap;
        while offset < piece.offsets.end {
            // An unreadable block is left to the scrub.
            if let Ok(Some(row)) = piece.guide.key_at(offset)
                && piece.keys.contains(&row.key)
            {
                let fate = if is_hidden_by(newer, &row.key) {
                    Fate::Hidden
                } else if row.is_tombstone {
                    Fate::Tombstone
                } else {
                    Fate::Live
                };
                self.rows.push(Sample {
                    key: row.key,
                    run,
                    table: piece.guide.table.id(),
                    fate,
                    is_spared: false,
                });
            }
            offset += self.spacing / 2 + self.random.u64(..self.spacing);
            yield_core();
        }
        self.gap = offset - piece.offsets.end;
    }

    /// Chooses the garbage that is spared, from the newest page on: as much as the live pages, and at most `bytes_max`.
    pub(super) fn spare(&mut self, bytes_max: u64) {
        let first_page = first_row();
        let first = self.rows.partition_point(|sample| sample.key < first_page);
        let pages = &mut self.rows[first..];
        let live_count = |some: &[Sample]| some.iter().filter(|it| it.is_live()).count();
        let mut left = (live_count(pages) as u64).min(bytes_max / self.spacing);
        for index in (0..pages.len()).rev() {
            let near =
                &pages[index.saturating_sub(NEIGHBOURS)..pages.len().min(index + NEIGHBOURS + 1)];
            let is_mostly_dead = LIVE_PART_SPARED * live_count(near) <= near.len();
            let sample = &mut pages[index];
            sample.is_spared = left > 0 && !sample.is_live() && !is_mostly_dead;
            left -= u64::from(sample.is_spared);
        }
    }

    /// Returns the first key of spared garbage after the next garbage from a key on.
    pub(super) fn next_spared(&self, key: &Slice) -> Option<&Slice> {
        let first = self.rows.partition_point(|sample| sample.key < *key);
        let mut later = self.rows[first..].iter().skip_while(|it| !it.is_garbage());
        later.find(|it| it.is_spared).map(|it| &it.key)
    }

    /// Notes that a table was chosen for its few samples. That removes the garbage which they show, and leaves the rest
    /// underestimated.
    pub(super) fn note_rewrite(&mut self) {
        self.rewrites += 1;
    }

    pub(super) fn spacing(&self) -> u64 {
        self.spacing
    }

    pub(super) fn amounts(&self, version: &Version) -> Amounts {
        let in_pieces: u64 = version.runs.iter().map(Run::bytes).sum();
        let bytes_of = |count: usize| in_pieces * count as u64 / self.rows.len().max(1) as u64;
        let obsolete = bytes_of(self.garbage_count());
        let spared = bytes_of(self.rows.iter().filter(|it| it.is_spared).count());
        Amounts {
            live: in_pieces - obsolete - spared,
            obsolete,
            spared,
            trimmed: version.runs.iter().map(Run::trimmed_bytes).sum(),
        }
    }

    /// Iterates over the keys of the samples that are garbage, in order.
    pub(super) fn garbage_keys(&self) -> impl Iterator<Item = &Slice> {
        self.rows
            .iter()
            .filter(|it| it.is_garbage())
            .map(|it| &it.key)
    }

    fn garbage_count(&self) -> usize {
        self.garbage_keys().count()
    }

    /// Returns the estimated size of the hidden rows in each table that has any.
    pub(super) fn hidden_bytes(&self) -> BTreeMap<TableId, u64> {
        let mut bytes = BTreeMap::new();
        for sample in self.rows.iter().filter(|it| it.fate == Fate::Hidden) {
            *bytes.entry(sample.table).or_default() += self.spacing;
        }
        bytes
    }

    /// Whether the keys from this one on have at least half of the average density of garbage, and do not begin with
    /// spared garbage.
    pub(super) fn is_rich_from(&self, key: &Slice) -> bool {
        let first = self.rows.partition_point(|sample| sample.key < *key);
        let count = self.garbage_in_window(first);
        let next = self.rows[first..].iter().find(|it| !it.is_live());
        !next.is_some_and(|it| it.is_spared)
            && count > 0
            && 2 * WINDOW_PART * count >= self.garbage_count()
    }

    /// Returns the key at which the window with the most garbage begins.
    pub(super) fn richest(&self) -> Option<&Slice> {
        let starts = (0..self.rows.len()).filter(|index| self.rows[*index].is_garbage());
        let best = starts
            .rev()
            .max_by_key(|index| self.garbage_in_window(*index))?;
        Some(&self.rows[best].key)
    }

    fn garbage_in_window(&self, first: usize) -> usize {
        let onwards = self.rows[first..].iter().chain(&self.rows);
        let window = onwards.take(self.rows.len().div_ceil(WINDOW_PART));
        window.filter(|sample| sample.is_garbage()).count()
    }
}

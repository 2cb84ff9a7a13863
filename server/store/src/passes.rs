//! Decides which rows of the index by time the sweeper reads next.
//!
//! ```text
//!            floor       missed keys         front      now
//! a lane  ─────┼───────├─────────────┤─────────┼─────────┼─────▶
//!   tombstones         └─ a pass ───▶          └────────▶
//! ```
//!
//! The front meets each key once, when it becomes due. A key that stays on disk behind it, or returns there, is
//! *missed*, and a separate pass visits it again. So keys that cannot be removed yet do not delay the front. After a
//! start, the front begins at the present, and all keys from the stored floor on count as missed.

use crate::due::{Interval, Lane};
use crate::tree::{IndexCursor, IndexKey, IndexRow, Tree};
use std::sync::atomic::{AtomicBool, AtomicU64};
use tandem_lock::{Mutex, order};
use tandem_merge::stamp::ms_of;
use tandem_merge::{NEVER, Stamp};

/// Shortest pause between passes. It doubles while they begin at the same key.
const PAUSE_MS_MIN: u64 = 1_000;
/// Limit of that doubling.
const PAUSE_MS_MAX: u64 = 60_000;
/// Number of rows for which a pass earns a millisecond of pause, so that passes take a small share of the time.
const ROWS_PER_MS: u64 = 100;
/// The same for keys, before a pass that begins at the same key.
const KEYS_PER_MS: u64 = 4;

/// The progress of the sweeper in one database.
#[derive(Debug)]
pub(crate) struct SweepProgress {
    pub(crate) passes: Mutex<Passes, order::Passes>,
    /// Whether the tree or the stripes were replaced, so that `passes` must begin again.
    pub(crate) is_outdated: AtomicBool,
    /// The earliest expiry on disk that waits for its turn, or [`NEVER`].
    pub(crate) late_on_disk: AtomicU64,
    /// The time since which keys in memory have waited for their turn, or [`NEVER`].
    pub(crate) late_in_memory: AtomicU64,
}

impl Default for SweepProgress {
    fn default() -> Self {
        Self {
            passes: Mutex::default(),
            is_outdated: AtomicBool::new(false),
            late_on_disk: AtomicU64::new(NEVER),
            late_in_memory: AtomicU64::new(NEVER),
        }
    }
}

/// The state of both lanes.
#[derive(Debug, Default)]
pub(crate) struct Passes {
    /// The time of the last step.
    pub(crate) swept_at: Stamp,
    /// `None` until a key of the lane is due.
    pub(crate) lanes: [Option<Box<LanePasses>>; 2],
}

/// A pass over missed keys.
#[derive(Debug)]
struct Pass {
    positions: Interval,
    cursor: IndexCursor,
    key_count: u64,
    /// Number of passes directly before it that began at the same position.
    repeats: u32,
    /// The time of its last step.
    stepped_at: Stamp,
}

impl Pass {
    fn is_running(&self) -> bool {
        self.cursor.position() < self.positions.end
    }

    /// Returns the pause after this pass, before one with this number of repeats.
    fn pause_ms(&self, repeats: u32) -> u64 {
        let backoff_ms = PAUSE_MS_MIN.saturating_mul(2u64.saturating_pow(repeats));
        let mut earned_ms = self.cursor.row_count / ROWS_PER_MS;
        if repeats > 0 {
            earned_ms += self.key_count / KEYS_PER_MS;
        }
        backoff_ms.min(PAUSE_MS_MAX).max(earned_ms)
    }
}

/// The front and the passes of one lane.
#[derive(Debug)]
pub(crate) struct LanePasses {
    lane: Lane,
    front: IndexCursor,
    /// The positions for the next pass.
    pub(crate) missed: Interval,
    /// Long strings that the last step has reported unread. They are missed unless the sweeper has removed them.
    pub(crate) unread: Vec<IndexKey>,
    /// The running pass, or the last one.
    pass: Option<Pass>,
}

impl LanePasses {
    pub(crate) fn new(lane: Lane, now: Stamp) -> Self {
        Self {
            lane,
            front: IndexCursor::new(lane, lane.due_below(now)),
            missed: Interval::ALL,
            unread: Vec::new(),
            pass: None,
        }
    }

    /// Returns a batch from the front, and one from the pass. `now` must not decrease.
    pub(crate) fn step(&mut self, tree: &Tree, now: Stamp) -> Vec<IndexRow> {
        let end = self.lane.due_below(now);
        let floor = tree.index_floor(self.lane).min(end);
        if self.front.position() < floor {
            self.front = IndexCursor::new(self.lane, floor);
        }
        let passed = self.front.position().saturating_add(1).min(end);
        self.missed = self.missed.within(Interval::new(floor, passed));
        if !self.missed.is_empty() {
            self.begin_pass_if_rested(now);
        }
        let mut rows = self.front.advance(tree, end, &mut self.missed);
        if let Some(pass) = &mut self.pass
            && pass.is_running()
        {
            let batch = pass
                .cursor
                .advance(tree, pass.positions.end, &mut self.missed);
            pass.key_count += batch.len() as u64;
            pass.stepped_at = now;
            rows.extend(batch);
        }
        rows
    }

    fn begin_pass_if_rested(&mut self, now: Stamp) {
        let mut repeats = 0;
        if let Some(last) = &self.pass {
            if last.positions.start == self.missed.start {
                repeats = last.repeats.saturating_add(1);
            }
            if last.is_running() || ms_of(now - last.stepped_at) < last.pause_ms(repeats) {
                return;
            }
        }
        let positions = std::mem::take(&mut self.missed);
        self.pass = Some(Pass {
            positions,
            cursor: IndexCursor::new(self.lane, positions.start),
            key_count: 0,
            repeats,
            stepped_at: now,
        });
    }

    /// Whether another step at the same time would make progress.
    pub(crate) fn has_work(&self, now: Stamp) -> bool {
        self.front.position() < self.lane.due_below(now)
            || self.pass.as_ref().is_some_and(Pass::is_running)
    }

    /// Returns the lowest due position that waits for its turn. Keys that a pass merely tries again do not count.
    pub(crate) fn first_late(&self, now: Stamp) -> Option<u64> {
        let position = match &self.pass {
            Some(pass) if pass.is_running() && pass.repeats == 0 => pass.cursor.position(),
            _ => self.front.position(),
        };
        (position < self.lane.due_below(now)).then_some(position)
    }
}

//! Reads a lane of the index by time in bounded batches.
//!
//! The cursor keeps the next rows in memory, so it reads nothing while none is due. It holds no table open.

use super::Tree;
use super::time_index::{IndexKey, IndexRow};
use crate::due::{Interval, Lane};
use std::collections::VecDeque;

/// Number of keys in a batch.
const BATCH_KEYS_MAX: usize = 64;
/// Size of their states after which a batch ends.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Bytes of rows that are read at a time.
const READ_BYTES_MAX: usize = 64 << 10;
/// The same for rows that are not due yet.
const EARLY_BYTES_MAX: usize = 8 << 10;
/// Distance of the first jump over unreadable rows: about a second.
const JUMP_MIN: u64 = 1 << 26;

/// A place in a lane of one tree.
///
/// ```text
/// returned rows < next ≤ rows in `ahead` < unread
/// ```
#[derive(Debug)]
pub(crate) struct IndexCursor {
    lane: Lane,
    next: IndexKey,
    ahead: VecDeque<IndexRow>,
    unread: IndexKey,
    /// The version of the tree from which `ahead` was read.
    version: u64,
    /// Distance of the next jump. It grows until a read succeeds.
    jump: u64,
    /// Number of rows read, including tombstones.
    pub(crate) row_count: u64,
}

impl IndexCursor {
    pub(crate) fn new(lane: Lane, position: u64) -> Self {
        Self {
            lane,
            next: IndexKey::first_at(position),
            ahead: VecDeque::new(),
            unread: IndexKey::first_at(position),
            version: 0,
            jump: JUMP_MIN,
            row_count: 0,
        }
    }

    /// Returns the position below which it has passed all rows.
    pub(crate) fn position(&self) -> u64 {
        self.next.position
    }

    /// Advances towards `end`, and returns the rows on the way without the tombstones. Adds the positions that it
    /// cannot read to `missed`.
    pub(crate) fn advance(
        &mut self,
        tree: &Tree,
        end: u64,
        missed: &mut Interval,
    ) -> Vec<IndexRow> {
        let version = tree.version();
        if version != self.version {
            self.version = version;
            self.ahead.clear();
            self.unread = self.next.clone();
        }
        if self.ahead.is_empty() && self.unread.position < end {
            self.read(tree, end, missed);
        }
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < BATCH_KEYS_MAX
            && bytes < BATCH_BYTES_MAX
            && let Some(row) = self.ahead.pop_front_if(|row| row.at.position < end)
        {
            bytes += row.state_bytes.unwrap_or(0);
            batch.push(row);
        }
        let following = self.ahead.front().map_or(&self.unread, |row| &row.at);
        self.next = following.min(&IndexKey::first_at(end)).clone();
        batch
    }

    fn read(&mut self, tree: &Tree, end: u64, missed: &mut Interval) {
        let mut bytes = 0;
        for row in tree.index_rows(self.lane, &self.unread) {
            let row = match row {
                Ok(row) => row,
                Err(error) => {
                    // The tree reports its damage.
                    let error = &error as &dyn std::error::Error;
                    tracing::debug!(error, "failed to read the index by time");
                    return self.jump_towards(end, missed);
                }
            };
            self.jump = JUMP_MIN;
            self.unread.clone_from(&row.at);
            if bytes >= READ_BYTES_MAX || (row.at.position >= end && bytes >= EARLY_BYTES_MAX) {
                return;
            }
            // This is the first place after the row.
            self.unread.key.push(0);
            self.row_count += 1;
            bytes += row.at.bytes();
            if row.state_bytes.is_some() {
                self.ahead.push_back(row);
            }
        }
        self.unread = IndexKey::first_at(u64::MAX);
    }

    fn jump_towards(&mut self, end: u64, missed: &mut Interval) {
        let start = self.unread.position;
        if start < end {
            let target = start.saturating_add(self.jump).min(end);
            missed.cover(Interval::new(start, target));
            self.unread = IndexKey::first_at(target);
            self.jump = self.jump.saturating_mul(2);
        }
    }
}

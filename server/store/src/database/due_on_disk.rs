//! Finds garbage among the keys that are only in the tree, through the index by time.
//!
//! A key that is due is read without a lock and then kept in memory, where the sweeper treats it like any other. A long
//! string stays on disk, because its stub is enough to remove it.

use super::Database;
use super::forget::{Ended, Found};
use crate::due::{Interval, Lane};
use crate::error::StoreError;
use crate::hash::{STRIPES, hash_key, slice_of, stripe_of};
use crate::passes::{LanePasses, Passes};
use crate::tree::{IndexRow, ReadScope, Tree};
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tandem_lock::MutexGuard;
use tandem_merge::stamp::ms_of;
use tandem_merge::{NEVER, Object, Stamp};

/// The garbage to look for on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Garbage {
    /// All kinds, for a writer.
    All,
    /// Only dead contributions and keys without content, for a replica.
    Leftovers,
}

impl Database {
    /// Checks a bounded number of the keys that are due and only on disk. Returns `None` if there is nothing left to do
    /// at this time. A key that the caller does not remove is found again later.
    pub fn look_on_disk(&self, now: Stamp, garbage: Garbage) -> Option<Found> {
        let progress = &self.cells.sweep;
        let mut passes = progress.passes.lock();
        if progress.is_outdated.swap(false, Ordering::AcqRel) || now < passes.swept_at {
            *passes = Passes::default();
        }
        passes.swept_at = now;
        let tree = self.cells.tree();
        let mut found = Found::default();
        let mut has_work = false;
        let mut first_late = None;
        for lane in Lane::ALL {
            let is_wanted = garbage == Garbage::All || lane == Lane::Leftovers;
            if !is_wanted || tree.index_floor(lane) >= lane.due_below(now) {
                passes.lanes[lane as usize] = None;
                continue;
            }
            self.collect_missed(&mut passes, now);
            let of_lane = passes.lanes[lane as usize]
                .get_or_insert_with(|| Box::new(LanePasses::new(lane, now)));
            self.collect_unremoved(of_lane);
            let rows = of_lane.step(&tree, now);
            self.check_rows(&rows, now, of_lane, &mut found);
            has_work |= !rows.is_empty() || of_lane.has_work(now);
            if lane == Lane::Expiry {
                first_late = of_lane.first_late(now);
            }
        }
        progress
            .late_on_disk
            .store(first_late.unwrap_or(NEVER), Ordering::Relaxed);
        has_work.then_some(found)
    }

    fn collect_missed(&self, passes: &mut Passes, now: Stamp) {
        for at in 0..STRIPES {
            let missed = self.cells.lock_stripe(at).missed.take(now);
            for (of_lane, missed) in passes.lanes.iter_mut().zip(missed) {
                if let Some(of_lane) = of_lane {
                    of_lane.missed.cover(missed);
                }
            }
        }
    }

    /// Counts the unread strings of the last step as missed, unless their removal has left a tombstone in memory.
    fn collect_unremoved(&self, of_lane: &mut LanePasses) {
        for at in of_lane.unread.drain(..) {
            let hash = hash_key(&at.key);
            let stripe = self.cells.lock_stripe(stripe_of(hash));
            if stripe.bucket(hash, &at.key).is_none() {
                of_lane.missed.cover(Interval::at(at.position));
            }
        }
    }

    /// Adds the garbage of these keys to `found`, and notes those that stay on disk.
    fn check_rows(
        &self,
        rows: &[IndexRow],
        now: Stamp,
        of_lane: &mut LanePasses,
        found: &mut Found,
    ) {
        self.cells.await_rows(|ahead| {
            for row in rows {
                if is_long(row) {
                    ahead.add_replaced(&row.at.key);
                } else {
                    ahead.add(&row.at.key, &[]);
                }
            }
        });
        let mut failure = None;
        for row in rows {
            match self.check_row(row, now) {
                Ok(one) => {
                    if one.ended.iter().any(|ended| ended.is_unread) {
                        of_lane.unread.push(row.at.clone());
                    }
                    found.append(one);
                }
                Err(error) => {
                    of_lane.missed.cover(Interval::at(row.at.position));
                    failure = Some(error);
                }
            }
        }
        if let Some(error) = failure {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                database = self.number.0,
                "failed to read a key for expiry, retrying later"
            );
        }
    }

    /// Returns the garbage of one key. Leaves a key in memory to its agenda.
    fn check_row(&self, row: &IndexRow, now: Stamp) -> Result<Found, StoreError> {
        let key = &row.at.key;
        let hash = hash_key(key);
        let mut stripe = self.cells.lock_stripe(stripe_of(hash));
        while !stripe.is_whole(slice_of(hash)) && stripe.bucket(hash, key).is_none() {
            let tree = self.cells.tree();
            let version = tree.version();
            let (found, object) =
                MutexGuard::unlocked(&mut stripe, || read(&tree, hash, row, now))?;
            let is_current = Arc::ptr_eq(&tree, &self.cells.tree()) && tree.version() == version;
            if is_current && stripe.bucket(hash, key).is_none() {
                found.note(&mut stripe, &self.cells);
                if let Some(object) = object {
                    stripe.admit(hash, object);
                } else {
                    stripe.limit_ended(hash);
                }
                return Ok(found);
            }
        }
        Ok(Found::default())
    }

    /// Returns how long the sweeper is behind. Keys that must wait for other members do not count. Never blocks.
    pub fn expiry_lag(&self, now: Stamp) -> Duration {
        let on_disk = self.cells.sweep.late_on_disk.load(Ordering::Relaxed);
        let in_memory = self.cells.sweep.late_in_memory.load(Ordering::Relaxed);
        Duration::from_millis(ms_of(now).saturating_sub(ms_of(on_disk.min(in_memory))))
    }

    /// Adds a bounded number of keys to the index by time, if any are missing from it. Returns whether there was such a
    /// step. Blocks, and delays checkpoints meanwhile; for a background thread.
    pub fn index_step(&self) -> Result<bool, StoreError> {
        if self.cells.tree().is_indexed() {
            return Ok(false);
        }
        let _no_checkpoint = self.upkeep.lock();
        self.cells.tree().index_step()?;
        self.cells.lock_stripe(0).missed.note_all();
        Ok(true)
    }
}

/// Whether the state of a key is long enough for a stub.
fn is_long(row: &IndexRow) -> bool {
    row.state_bytes > Some(0)
}

/// Reads and classifies a key. Also returns its object, unless its stub was enough.
fn read(
    tree: &Tree,
    hash: u64,
    row: &IndexRow,
    now: Stamp,
) -> Result<(Found, Option<Object>), StoreError> {
    let key = &row.at.key;
    let mut found = Found::default();
    if is_long(row)
        && let Ok(Some(stub)) = tree.stub(key)
        && let Some((end, dot)) = Object::expiry_of_stub(&stub)
        && end < now
    {
        found.ended.push(Ended {
            key: key.clone(),
            end,
            created: 0,
            by: SmallVec::from([dot]),
            is_only_here: false,
            is_shown: false,
            is_unread: true,
        });
        return Ok((found, None));
    }
    let Some(state) = tree.get(hash, key)? else {
        return Ok((found, None));
    };
    ReadScope::run_unlocked(|scope| {
        let object = tree.load(scope, key, &state)?;
        found.examine(&object, now, false);
        Ok((found, Some(object)))
    })?
}

#[cfg(test)]
mod tests;

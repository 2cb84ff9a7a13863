//! The steps of the damaged database. It restores all rows by itself, except for those of keys and pages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tandem_merge::codec::{Reader, put_prefixed};
use tandem_merge::{History, Object, OriginIndex, VersionVector};

use super::baseline::{Baseline, is_recoverable, saved_history};
use super::error::RepairError;
use super::range_copy::{RangeCopy, State, row_of};
use crate::database::Database;
use crate::resync::PackedObjects;
use crate::tree::{Contents, Filling, Gap, Salvage, Summary, Tree};

/// The result of a step.
#[derive(Debug)]
pub enum RepairStep {
    /// No damage is known.
    Done,
    /// The next step can follow.
    Advanced,
    /// Another instance has to copy a range.
    Needs(Box<LostRange>),
}

/// A range of keys that cannot be read.
pub struct LostRange {
    tree: Arc<Tree>,
    gap: Gap,
    /// The records whose effects a copy may have.
    held: VersionVector,
    request: Vec<u8>,
}

impl std::fmt::Debug for LostRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LostRange")
            .field("tree", &self.tree)
            .finish_non_exhaustive()
    }
}

impl LostRange {
    /// Returns the argument for [`Database::copy_range`].
    pub fn request(&self) -> &[u8] {
        &self.request
    }
}

impl Database {
    /// Runs the next step of a repair, which writes at most the rows of one table, or repeats the replay of recovery.
    /// Blocks; for one thread at a time.
    pub fn repair_step(&self) -> Result<RepairStep, RepairError> {
        let tree = self.cells.tree();
        if tree.damage().is_none() {
            return Ok(RepairStep::Done);
        }
        if self.has_holes() || !is_recoverable(self) {
            return Err(RepairError::Incomplete);
        }
        let gap = match tree.salvage_step()? {
            Salvage::Advanced => return Ok(RepairStep::Advanced),
            Salvage::NeedsReplay => {
                if !self.replay_left_out()? {
                    return Err(RepairError::Replaced);
                }
                return Ok(RepairStep::Advanced);
            }
            Salvage::Unlocated => return Err(RepairError::Unlocated),
            Salvage::Blocked(gap) => *gap,
        };
        let filling = match gap.contents {
            Contents::Keys => return Ok(RepairStep::Needs(Box::new(self.lost_range(tree, gap)?))),
            Contents::Summary => self.renew_summary(&tree, &gap)?,
            // A string need not have a stub.
            Contents::Stubs => Filling::empty(&gap),
            Contents::Index => {
                let _no_checkpoint = self.upkeep.lock();
                tree.restart_indexing()?;
                Filling::empty(&gap)
            }
            Contents::Pages => return Err(RepairError::Pages),
        };
        tree.fill(&gap, filling)?;
        Ok(RepairStep::Advanced)
    }

    fn lost_range(&self, tree: Arc<Tree>, gap: Gap) -> Result<LostRange, RepairError> {
        let history = if tree.refuses_keys() {
            // No checkpoint can hide the rows of changed keys, so they are needed as they were.
            saved_history(self, &self.upkeep.lock())?
        } else {
            self.commit().history.clone()
        };
        let mut request = Vec::new();
        put_prefixed(&mut request, &gap.rows.start);
        put_prefixed(&mut request, &gap.rows.end);
        history.encode(&mut request);
        Ok(LostRange {
            tree,
            gap,
            held: history.vv,
            request,
        })
    }

    /// Hides a lost summary behind that of a new checkpoint.
    fn renew_summary(&self, tree: &Tree, gap: &Gap) -> Result<Filling, RepairError> {
        let mut filling = Filling::empty(gap);
        filling.rows.extend(Summary::rows().map(|row| (row, None)));
        filling.rows.retain(|row, _| gap.rows.contains(row));
        let is_lost = || filling.rows.keys().any(|row| tree.may_have_lost(gap, row));
        if is_lost() {
            self.needs_checkpoint.store(true, Ordering::Release);
            self.checkpoint()?;
        }
        if is_lost() {
            return Err(RepairError::Replaced);
        }
        if let Some(mark) = tree.mark_of_stubs()
            && gap.rows.contains(&mark)
        {
            filling.rows.insert(mark, Some(Vec::new()));
        }
        Ok(filling)
    }

    /// Restores a range, or its beginning, from the answer to its request. Blocks.
    pub fn restore_range(&self, lost: &LostRange, answer: &[u8]) -> Result<(), RepairError> {
        let copy = self.advance_copy(lost, answer)?;
        let is_lost = |row: &[u8]| lost.tree.may_have_lost(&lost.gap, row);
        if !copy.states.keys().any(|row| is_lost(row))
            && let Some(live) = lost.gap.live_row()
            && copy.rows.contains(&live)
            && is_lost(&live)
        {
            return Err(RepairError::EmptyCopy);
        }
        let mut states = copy.states.iter();
        if states.any(|(row, state)| matches!(state, State::Unsaved) && is_lost(row)) {
            // Those keys are in memory, and their new rows make the lost ones unnecessary.
            self.checkpoint()?;
        }
        let mut filling = Filling {
            end: copy.rows.end,
            rows: BTreeMap::new(),
        };
        for (row, state) in copy.states {
            let value = match state {
                _ if !is_lost(&row) => None,
                State::Known(object) if object.is_void() => continue,
                State::Known(object) => {
                    let mut encoded = Vec::new();
                    object.encode(&mut encoded);
                    Some(encoded)
                }
                // The part before this key is restored. Another instance may know the key.
                State::Unknown | State::Unsaved if row > lost.gap.rows.start => {
                    filling.end = row;
                    break;
                }
                State::Unknown | State::Unsaved => return Err(RepairError::UnknownKey),
            };
            filling.rows.insert(row, value);
        }
        Ok(lost.tree.fill(&lost.gap, filling)?)
    }

    /// Decodes a copy, and brings it to the state of the last local checkpoint.
    fn advance_copy(&self, lost: &LostRange, answer: &[u8]) -> Result<RangeCopy, RepairError> {
        let mut reader = Reader::new(answer);
        let rows = lost.gap.rows.start.clone()..reader.prefixed("end of the rows")?.to_vec();
        if rows.is_empty() || rows.end > lost.gap.rows.end {
            return Err(reader.error("requested range").into());
        }
        let theirs = History::decode(&mut reader)?;
        let upkeep = self.upkeep.lock();
        let mut baseline = Baseline::take(self, &upkeep, &theirs)?;
        drop(upkeep);
        if !Arc::ptr_eq(&baseline.tree, &lost.tree) || !lost.held.within(&baseline.history.vv) {
            return Err(RepairError::Replaced);
        }
        let mut copy = RangeCopy::new(rows, baseline.theirs.clone());
        let origins = &baseline.history.origins;
        let local_index = |index: OriginIndex| origins.get(&theirs.origins.origin(index)?);
        let mut objects = PackedObjects::new(reader.rest());
        while let Some((key, encoded)) = objects.next_object()? {
            let state = if encoded.is_empty() {
                State::Unknown
            } else {
                State::Known(Object::decode(key, encoded, &local_index)?)
            };
            copy.put(row_of(key), state);
        }
        if lost.tree.refuses_keys() {
            advance_for_replay(&mut copy, &mut baseline)?;
            return Ok(copy);
        }
        let saved = baseline.replay_from;
        baseline.read_log(|lsn, header, effects| {
            if lsn <= saved {
                copy.apply(header, effects)
            } else {
                copy.mark(effects, || State::Unsaved)
            }
        })?;
        Ok(copy)
    }
}

/// Brings all keys of a copy to the start of the last checkpoint, including those that have changed since.
///
/// A lost row may also have had the effects of records that arrived during that checkpoint. The replay repeats those,
/// but it would not correct the key counts or the index by time, so they must not depend on such a record.
fn advance_for_replay(copy: &mut RangeCopy, baseline: &mut Baseline) -> Result<(), RepairError> {
    let saved = baseline.replay_from;
    let newest = baseline.newest_in_tree();
    let mut later: Option<RangeCopy> = None;
    baseline.read_log(|lsn, header, effects| {
        if lsn <= saved {
            copy.apply(header, effects)?;
        } else if lsn <= newest {
            let later = later.get_or_insert_with(|| copy.clone());
            later.apply(header, effects)?;
            copy.keep_equivalent(later, effects)?;
        }
        Ok(())
    })
}

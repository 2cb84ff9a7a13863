//! Applies the log to the state of a checkpoint, at a start or after a rewind.

use super::apply::lock_effects;
use super::begin::Repair;
use super::unknown::UnknownKeys;
use crate::cells::Cells;
use crate::conflicts::ConflictJournal;
use crate::error::StoreError;
use crate::log::{Class, Corruption, Entry, Recovered, SegmentHead};
use crate::record_info::{ConflictSearch, RecordInfo};
use crate::sync_point::SyncPoint;
use crate::tree::Tree;
use std::sync::Arc;
use tandem_merge::effect::{has_copies, is_flush};
use tandem_merge::history::{Admission, Refused};
use tandem_merge::overruled::Found;
use tandem_merge::{Context, History, OriginIndex, Origins, RecordHeader, VersionVector};
use tandem_proto::StoredDatabase;

/// Summary of a recovery.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OpenReport {
    /// Records replayed from the log.
    pub replayed: u64,
    /// Size of the torn tail that was truncated.
    pub torn_bytes: u64,
    /// Damaged ranges in the durable log. Their records have become holes.
    pub corruptions: Vec<Corruption>,
    /// Describes a missing or damaged file, if recovery had to rely on the log alone.
    pub damage: Option<String>,
    /// Number of records that [`Repair::GiveUp`] has abandoned.
    pub given_up: u64,
    /// Number of keys that cannot be read, because one of their records needs a damaged part of the tree.
    pub unknown_keys: usize,
}

/// The state that the entries so far have led to.
pub(super) struct Replay {
    pub(super) cells: Cells,
    pub(super) history: History,
    fresh: Box<dyn FnMut() -> Arc<Tree>>,
    pub(super) retired: Vec<Arc<Tree>>,
    replayed: u64,
    /// Records that were given up because they need a damaged part of the tree.
    skipped: u64,
    /// Keys of the records that were left out for the same reason, until another instance refills the database.
    unknown: UnknownKeys,
    repair: Repair,
    /// Entries that wait until there are enough to read their keys in parallel.
    delayed: Vec<(Class, Vec<u8>)>,
    /// The stored number of the database, and the journal for its conflicts, which may not have been saved.
    pub(super) journal: Option<(StoredDatabase, Arc<ConflictJournal>)>,
}

/// Number of entries that are delayed, so that their keys can be read in parallel.
const DELAYED_MAX: usize = 256;
/// Size of an entry that ends the delay.
const DELAYED_BYTES_MAX: usize = 64 << 10;

impl Replay {
    pub(super) fn new(
        cells: Cells,
        history: History,
        fresh: Box<dyn FnMut() -> Arc<Tree>>,
        repair: Repair,
    ) -> Self {
        Self {
            cells,
            history,
            fresh,
            retired: Vec::new(),
            replayed: 0,
            skipped: 0,
            unknown: UnknownKeys::default(),
            repair,
            delayed: Vec::new(),
            journal: None,
        }
    }

    fn learn(&mut self, origins: &Origins) {
        if self.history.origins.len() < origins.len() {
            for (_, origin) in origins.iter().skip(self.history.origins.len()) {
                self.history.origins.intern(origin);
            }
            self.cells
                .set_origins(&Arc::new(self.history.origins.clone()));
        }
    }

    /// Takes the next entry. [`apply_delayed`](Self::apply_delayed) must follow the last one.
    pub(super) fn entry(&mut self, entry: Entry<'_>, origins: &Origins) -> Result<(), StoreError> {
        self.learn(origins);
        if self.cells.reads_ahead()
            && self.delayed.len() < DELAYED_MAX
            && entry.payload.len() < DELAYED_BYTES_MAX
        {
            self.delayed.push((entry.class, entry.payload.to_vec()));
            return Ok(());
        }
        self.apply_delayed()?;
        self.apply(entry.class, entry.payload)
    }

    pub(super) fn apply_delayed(&mut self) -> Result<(), StoreError> {
        let delayed = std::mem::take(&mut self.delayed);
        self.cells.await_rows(|ahead| {
            let records = delayed.iter().filter(|(class, _)| *class == Class::Record);
            records.for_each(|(_, record)| ahead.add_record(record));
        });
        (delayed.iter()).try_for_each(|(class, payload)| self.apply(*class, payload))
    }

    fn apply(&mut self, class: Class, payload: &[u8]) -> Result<(), StoreError> {
        if class == Class::Head {
            let head = SegmentHead::decode(payload)?;
            self.add_missing(&head.vv);
            return Ok(());
        }
        let (header, effects) = RecordHeader::decode(payload)?;
        if self.admit(&header)? == Admission::Skip {
            return Ok(());
        }
        let has_seen_all = matches!(self.history.context(&header), Context::Everything);
        // NOTE: cells may be newer than the history here (fuzzy cut), so `Context::Everything` would cover too much. A
        // flush is the exception, because no cell is newer than it.
        let vector = self.history.last_context(header.origin).cloned();
        let vector = vector.unwrap_or_default();
        self.history.note(&header);
        let seen = has_copies(effects).then_some(&vector);
        if seen.is_some() && self.history.vv.has_holes() && self.repair != Repair::GiveUp {
            // The source of the copy may lack elements, which a repair would treat as removed from the copy (rule 19).
            let sequence = header.sequence;
            add_hole(&mut self.history.vv, header.origin, sequence, sequence);
            return Ok(());
        }
        let is_flush = is_flush(effects);
        if !is_flush && self.unknown.are_used_by(effects)? {
            return self.unknown.add(effects);
        }
        let is_complete_flush = is_flush && has_seen_all;
        if is_flush && self.unknown.count() > 0 {
            if !is_complete_flush || self.unknown.are_used_by(effects)? {
                // The flush may keep parts of those keys, in a new tree that could not refuse them.
                return Err(self.cells.tree().unknown_key_error().into());
            }
            self.unknown = UnknownKeys::default();
        }
        let record = RecordInfo::new(&header, (!is_complete_flush).then_some(&vector));
        let mut found = Found::new(
            self.journal
                .as_ref()
                .map_or(StoredDatabase(0), |(number, _)| *number),
        );
        let search = (!has_seen_all).then_some(ConflictSearch {
            found: &mut found,
            replayed: Some(&self.history.vv),
        });
        let applied = lock_effects(&self.cells, effects).and_then(|(mut guards, _)| {
            (self.cells).apply(&mut guards, effects, record, seen, &mut self.fresh, search)
        });
        if let Some((_, journal)) = &self.journal {
            journal.note_found(found);
        }
        let old = match applied {
            Err(StoreError::Tree(error)) if error.is_damage() && self.repair == Repair::GiveUp => {
                self.skipped += 1;
                return Ok(());
            }
            Err(StoreError::Tree(error))
                if error.is_damage() && self.repair == Repair::Fill && !is_flush =>
            {
                return self.unknown.add(effects);
            }
            applied => applied?,
        };
        self.retired.extend(old);
        self.replayed += 1;
        Ok(())
    }

    /// Adds holes for the records that `held` covers and the history does not. This finds lost records that no later
    /// record refers to.
    fn add_missing(&mut self, held: &VersionVector) {
        for (origin, row) in held.rows() {
            let have = self.history.vv.high(origin);
            if row.high > have {
                add_hole(&mut self.history.vv, origin, have + 1, row.high);
            }
        }
    }

    /// Admits a record from the local log. A gap before it was caused by corruption, and becomes a hole.
    fn admit(&mut self, header: &RecordHeader) -> Result<Admission, StoreError> {
        loop {
            let (origin, first, last) = match self.history.admit(header, None) {
                Ok(admission) => return Ok(admission),
                Err(Refused::Gap { origin, have, got }) => (origin, have + 1, got - 1),
                Err(Refused::ContextNotHeld {
                    origin,
                    have,
                    needs,
                }) => (origin, have + 1, needs),
                Err(refused) => return Err(refused.into()),
            };
            let index = self.history.origins.intern(origin);
            add_hole(&mut self.history.vv, index, first, last);
        }
    }

    /// Determines the missing records after the replay, and handles them according to `repair`.
    pub(super) fn settle(
        &mut self,
        recovered: &Recovered,
        damage: Option<String>,
        point: &SyncPoint,
    ) -> Result<OpenReport, StoreError> {
        self.learn(&recovered.announced);
        if damage.is_some() || !recovered.corruptions.is_empty() {
            self.lost_since(point);
        }
        let unknown_keys = self.unknown.count();
        if unknown_keys > 0 {
            std::mem::take(&mut self.unknown).hide_in(&self.cells);
        }
        let given_up = match self.repair {
            Repair::GiveUp => self.history.give_up_holes() + self.skipped,
            Repair::Refuse | Repair::Fill => 0,
        };
        match damage {
            Some(damage) if self.history.vv.has_holes() && self.repair == Repair::Refuse => {
                Err(StoreError::Damaged { damage })
            }
            damage => Ok(OpenReport {
                replayed: self.replayed,
                torn_bytes: recovered.torn_bytes,
                corruptions: recovered.corruptions.clone(),
                damage,
                given_up,
                unknown_keys,
            }),
        }
    }

    /// Notes as lost the records that were held at the last sync and are missing now.
    fn lost_since(&mut self, point: &SyncPoint) {
        let origins = point.origins.iter();
        let map: Vec<OriginIndex> = origins
            .map(|(_, origin)| self.history.origins.intern(origin))
            .collect();
        let held = point
            .vv
            .translate(|index| map.get(index.at()).copied().unwrap_or(index));
        self.add_missing(&held);
        self.cells
            .set_origins(&Arc::new(self.history.origins.clone()));
    }
}

fn add_hole(vv: &mut VersionVector, origin: OriginIndex, first: u64, last: u64) {
    let row = vv.row_mut(origin);
    row.high = row.high.max(last);
    match row.holes.last_mut() {
        Some(hole) if hole.1 + 1 == first => hole.1 = last,
        _ => row.holes.push((first, last)),
    }
}

//! The objects of a range of rows, in memory. The range shrinks if they become too large.

use std::collections::BTreeMap;
use std::ops::Range;

use tandem_merge::{Admission, Effect, EffectReader, History, Object, RecordHeader};

use super::error::RepairError;
use crate::counts::Counts;
use crate::due::Due;
use crate::hash::hash_key;
use crate::record_info::RecordInfo;
use crate::tree::RowKey;

/// Memory for a copy with several keys.
const BYTES_MAX: usize = if cfg!(test) { 32 << 10 } else { 16 << 20 };
/// Size above which an object is not copied, so that a copy fits into a frame.
const OBJECT_BYTES_MAX: usize = 32 << 20;
/// Approximate memory for a key, without its name and object.
const ENTRY_BYTES: usize = 96;

/// The state of a key in a copy.
#[derive(Clone)]
pub(super) enum State {
    Known(Object),
    /// The key is large, or has the effect of a record that the receiver lacks.
    Unknown,
    /// The receiver has changed the key since its last checkpoint.
    Unsaved,
}

fn entry_bytes(row: &[u8], state: &State) -> usize {
    let object_bytes = match state {
        State::Known(object) => object.heap_bytes(),
        State::Unknown | State::Unsaved => 0,
    };
    ENTRY_BYTES + row.len() + object_bytes
}

pub(super) fn row_of(key: &[u8]) -> Vec<u8> {
    RowKey::of_key(hash_key(key), key).into()
}

/// All keys of a range as of a history.
#[derive(Clone)]
pub(super) struct RangeCopy {
    pub(super) rows: Range<Vec<u8>>,
    pub(super) history: History,
    pub(super) states: BTreeMap<Vec<u8>, State>,
    bytes: usize,
}

impl RangeCopy {
    pub(super) fn new(rows: Range<Vec<u8>>, mut history: History) -> Self {
        // An origin that is complete now may not have been at the time of a record (rule 9).
        history.find_complete(None, None);
        Self {
            rows,
            history,
            states: BTreeMap::new(),
            bytes: 0,
        }
    }

    /// Sets the state of a row, unless it is outside the range.
    pub(super) fn put(&mut self, row: Vec<u8>, mut state: State) {
        if !self.rows.contains(&row) {
            return;
        }
        self.take(&row);
        if entry_bytes(&row, &state) > OBJECT_BYTES_MAX {
            state = State::Unknown;
        }
        self.bytes += entry_bytes(&row, &state);
        self.states.insert(row, state);
        while self.bytes > BYTES_MAX
            && self.states.len() > 1
            && let Some((last, dropped)) = self.states.pop_last()
        {
            self.bytes -= entry_bytes(&last, &dropped);
            self.rows.end = last;
        }
    }

    fn take(&mut self, row: &[u8]) -> Option<State> {
        let state = self.states.remove(row)?;
        self.bytes -= entry_bytes(row, &state);
        Some(state)
    }

    /// Applies a record, unless the history covers it.
    pub(super) fn apply(
        &mut self,
        header: &RecordHeader,
        effects: &[u8],
    ) -> Result<(), RepairError> {
        if self.history.admit(header, None)? == Admission::Skip {
            return Ok(());
        }
        self.history.note(header);
        let mut reader = EffectReader::new(effects);
        while let Some(effect) = reader.next_effect()? {
            let key = effect.key().ok_or(RepairError::Replaced)?;
            let row = row_of(key);
            if !self.rows.contains(&row) {
                continue;
            }
            let held = self.take(&row);
            let mut state = held.unwrap_or_else(|| State::Known(Object::new(key)));
            if matches!(effect, Effect::Copy { .. }) {
                // Its source is usually outside the range (rule 19).
                state = State::Unknown;
            }
            if let State::Known(object) = &mut state {
                // NOTE: the object may be newer than the history, so `Context::Everything` would cover too much.
                let seen = self.history.last_context(header.origin);
                assert!(seen.is_some(), "an admitted record has a context");
                let record = RecordInfo::new(header, seen);
                let origins = &self.history.origins;
                object.apply(&effect, record.dot, record.stamp, record.context, origins)?;
            }
            self.put(row, state);
        }
        Ok(())
    }

    /// Makes those keys of a record unknown that are counted or indexed differently in `later`.
    pub(super) fn keep_equivalent(
        &mut self,
        later: &Self,
        effects: &[u8],
    ) -> Result<(), RepairError> {
        let mut reader = EffectReader::new(effects);
        while let Some(effect) = reader.next_effect()? {
            let row = row_of(effect.key().ok_or(RepairError::Replaced)?);
            if self.accounting(&row) != later.accounting(&row) {
                self.put(row, State::Unknown);
            }
        }
        Ok(())
    }

    /// Returns a row's share of the key counts and its place in the index by time, if they are known.
    fn accounting(&self, row: &[u8]) -> Option<(Counts, Due)> {
        if row >= self.rows.end.as_slice() {
            return None;
        }
        match self.states.get(row) {
            Some(State::Known(object)) => Some((Counts::of(object), Due::of(object.summary()))),
            Some(State::Unknown | State::Unsaved) => None,
            None => Some((Counts::default(), Due::NEVER)),
        }
    }

    /// Replaces the states of the keys that a record changes.
    pub(super) fn mark(&mut self, effects: &[u8], state: fn() -> State) -> Result<(), RepairError> {
        let mut reader = EffectReader::new(effects);
        while let Some(effect) = reader.next_effect()? {
            let key = effect.key().ok_or(RepairError::Replaced)?;
            self.put(row_of(key), state());
        }
        Ok(())
    }
}

//! Copies a range for another instance, without the records that it lacks.
//!
//! ```text
//! request   first row | end of the rows | history
//! copy      end of the rows | history | packed objects, of which an unknown one has an empty state
//! ```

use lsm_tree::Slice;
use tandem_merge::codec::{Reader, put_prefixed};
use tandem_merge::{Dot, History, Object, is_paged};

use super::baseline::{Baseline, saved_history};
use super::error::RepairError;
use super::range_copy::{RangeCopy, State};
use crate::database::Database;
use crate::resync::pack_object;
use crate::tree::{RowKey, TreeError};

impl Database {
    /// Answers a [request](super::LostRange::request) with a copy of its range, or of the beginning. Blocks.
    pub fn copy_range(&self, request: &[u8]) -> Result<Vec<u8>, RepairError> {
        let mut reader = Reader::new(request);
        let start = reader.prefixed("first row")?;
        let end = reader.prefixed("end of the rows")?;
        if start >= end || end > u64::MAX.to_be_bytes().as_slice() {
            return Err(reader.error("range of keys").into());
        }
        let theirs = History::decode(&mut reader)?;

        let upkeep = self.upkeep.lock();
        let mut baseline = Baseline::take(self, &upkeep, &theirs)?;
        let saved = saved_history(self, &upkeep)?;
        let stored = baseline.tree.rows_between(start, end);
        let newest = baseline.newest_in_tree();
        drop(upkeep);

        let mut copy = RangeCopy::new(start.to_vec()..end.to_vec(), saved);
        load(&mut copy, stored)?;
        let held = baseline.theirs.vv.clone();
        baseline.read_log(|lsn, header, effects| {
            let dot = Dot {
                origin: header.origin,
                sequence: header.sequence,
            };
            if held.covers(dot) {
                copy.apply(header, effects)
            } else if lsn <= newest {
                copy.mark(effects, || State::Unknown)
            } else {
                Ok(())
            }
        })?;
        Ok(encode(&copy))
    }
}

/// Adds the stored rows. Damage ends the range, because another instance may have the rest.
fn load(
    copy: &mut RangeCopy,
    stored: impl Iterator<Item = Result<(Slice, Option<Slice>), TreeError>>,
) -> Result<(), RepairError> {
    for pair in stored {
        let (row, value) = match pair {
            Ok(pair) => pair,
            Err(error) => {
                let last = copy.states.keys().next_back().ok_or(error)?;
                copy.rows.end = [last.as_slice(), &[0]].concat();
                break;
            }
        };
        let row = row.to_vec();
        if row >= copy.rows.end {
            break;
        }
        let key = RowKey::key_in(&row);
        let state = match value {
            Some(value) if is_paged(&value) => State::Unknown,
            Some(value) => State::Known(Object::decode(key, &value, &Some)?),
            // Tombstones count towards the size, which bounds the work.
            None => State::Known(Object::new(key)),
        };
        copy.put(row, state);
    }
    Ok(())
}

fn encode(copy: &RangeCopy) -> Vec<u8> {
    let mut out = Vec::new();
    put_prefixed(&mut out, &copy.rows.end);
    copy.history.encode(&mut out);
    let mut encoded = Vec::new();
    for (row, state) in &copy.states {
        encoded.clear();
        if let State::Known(object) = state {
            if object.is_void() {
                continue;
            }
            object.encode(&mut encoded);
        }
        pack_object(&mut out, RowKey::key_in(row), &encoded);
    }
    out
}

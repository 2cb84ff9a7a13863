//! Writes the entries of a merge to the log, as steps that the replicas repeat.

use std::sync::Arc;

use tandem_merge::codec::put_prefixed;
use tandem_merge::{Dot, OriginIndex, Stamp, VersionVector};

use super::step::Step;
use crate::database::Database;
use crate::error::{ResyncError, StoreError};
use crate::lsn::Lsn;

/// Largest size of a piece.
const PIECE_BYTES: usize = if cfg!(test) { 500 } else { 128 << 10 };
/// Bytes of log that a majority may lack when a piece is added. The writes of clients wait behind them.
const UNCOMMITTED_BYTES_MAX: u64 = 2 << 20;

/// Dropping it before the switch cancels the merge on the replicas.
pub(super) struct Relay {
    database: Arc<Database>,
    /// The local origin at the start. Replicas take the steps of a merge from one origin.
    origin: OriginIndex,
    /// The latest known time.
    pub(super) now: Stamp,
    /// Entries that are not in the log yet.
    pending: Vec<u8>,
    pieces: u64,
    /// The record with the last piece.
    pub(super) last: Option<Dot>,
    has_switched: bool,
}

impl Drop for Relay {
    fn drop(&mut self) {
        if self.pieces > 0 && !self.has_switched {
            // If this fails, the replicas give up when another primary writes.
            drop(
                self.append(&Step::Cancel)
                    .and_then(|_| self.database.flush_all()),
            );
        }
    }
}

impl Relay {
    pub(super) fn new(database: &Arc<Database>, origin: OriginIndex, now: Stamp) -> Self {
        Self {
            database: Arc::clone(database),
            origin,
            now,
            pending: Vec::new(),
            pieces: 0,
            last: None,
            has_switched: false,
        }
    }

    fn append(&self, step: &Step<'_>) -> Result<Dot, StoreError> {
        let step = step.encode();
        match self
            .database
            .append_merge_step(self.origin, &step, self.now)
        {
            Err(StoreError::NotWriter) => Err(ResyncError::Demoted.into()),
            appended => appended,
        }
    }

    /// Adds an entry, without writing it.
    pub(super) fn push(&mut self, entry: &[u8]) {
        put_prefixed(&mut self.pending, entry);
    }

    pub(super) fn has_full_piece(&self) -> bool {
        self.pending.len() >= PIECE_BYTES
    }

    /// Writes the entries so far. Waits while the replicas of a quorum are behind. Fails after a demotion even without
    /// entries, because the merged state would be ahead of the new primary.
    pub(super) fn flush(&mut self) -> Result<(), StoreError> {
        let database = &self.database;
        if database.own() != Some(self.origin) {
            return Err(ResyncError::Demoted.into());
        }
        for bytes in std::mem::take(&mut self.pending).chunks(PIECE_BYTES) {
            let needed = Lsn(database
                .last_record()
                .0
                .saturating_sub(UNCOMMITTED_BYTES_MAX));
            database.await_committed(needed, database.options.commit_wait, || true);
            let number = self.pieces;
            self.last = Some(self.append(&Step::Piece { number, bytes })?);
            self.pieces += 1;
            database.flush_all()?;
        }
        Ok(())
    }

    /// Writes the last step, and returns its record. `gained` has the rows that the merge raises.
    pub(super) fn switch(&mut self, gained: &VersionVector) -> Result<Dot, StoreError> {
        assert!(self.pending.is_empty(), "all entries precede the switch");
        let gained = {
            let history = &self.database.commit().history;
            let rows = gained.rows();
            rows.map(|(index, row)| (history.named(index), row.high))
                .collect()
        };
        let pieces = self.pieces;
        let dot = self.append(&Step::Switch { pieces, gained })?;
        self.has_switched = true;
        Ok(dot)
    }
}

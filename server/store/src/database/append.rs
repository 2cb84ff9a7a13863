//! Appends local records to the log: writes, heartbeats and marks.

use super::{Database, Receipt};
use crate::error::StoreError;
use crate::log::{Joint, LogError};
use crate::mark::{self, Mark, MoveMark};
use crate::place::Place;
use tandem_merge::record::{RECORD_BYTES_MAX, encode_plain};
use tandem_merge::{Dot, EffectWriter, Origin, OriginIndex, RecordHeader, Stamp};

/// Size up to which a record is accepted without a look at the free space. The [reserve](crate::reserve) has room for it.
const UNCHECKED_BYTES_MAX: usize = 512 << 10;

/// The rare parts of the header of a local record.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Extras<'a> {
    pub(super) settled: bool,
    /// Origins that have ended, and [marks](Mark), which are encoded as such.
    pub(super) closes: &'a [Origin],
    pub(super) merge_step: &'a [u8],
    /// The joint write of which the record is a part. All its parts have been checked.
    pub(super) joint: Option<&'a Joint>,
}

impl Database {
    /// Appends a heartbeat: a record without effects, which shows that the local origin is alive. `settled` means that
    /// the writer holds everything that any instance of its group holds. The record then closes the earlier origins in
    /// `closes` (rule 10).
    pub fn append_heartbeat(
        &self,
        now: Stamp,
        settled: bool,
        closes: &[Origin],
    ) -> Result<Receipt, StoreError> {
        let extras = Extras {
            settled,
            closes,
            ..Extras::default()
        };
        self.append_own(self.own(), &EffectWriter::default(), now, extras)
    }

    /// Appends a record without effects that carries a mark.
    pub fn append_mark(&self, now: Stamp, mark: Mark) -> Result<Receipt, StoreError> {
        self.append_marks(now, &[mark])
    }

    /// Appends one record for several marks, so that every copy has all of them or none.
    pub(crate) fn append_marks(&self, now: Stamp, marks: &[Mark]) -> Result<Receipt, StoreError> {
        let closes: Vec<_> = marks.iter().copied().map(Mark::encode).collect();
        self.append_heartbeat(now, false, &closes)
    }

    fn is_leaving(&self) -> bool {
        matches!(self.place(), Place::Leaving { .. })
    }

    /// Fails unless this many bytes fit on the volume.
    #[inline]
    pub(super) fn check_room(&self, bytes: usize) -> Result<(), LogError> {
        if bytes <= UNCHECKED_BYTES_MAX {
            return Ok(());
        }
        match self.disk.space(&self.directory) {
            Ok(space) if space.free_bytes < bytes as u64 => Err(LogError::Full),
            _ => Ok(()),
        }
    }

    /// Fails unless the log takes a record with effects of this size.
    #[inline]
    pub(super) fn check_fits(&self, bytes: usize) -> Result<(), StoreError> {
        self.log.check()?;
        if bytes > RECORD_BYTES_MAX {
            return Err(StoreError::TooLarge { bytes });
        }
        Ok(self.check_room(bytes)?)
    }

    /// Appends a local record. The caller holds the locks of all stripes it touches.
    #[inline]
    pub(super) fn append_own(
        &self,
        drafted_by: Option<OriginIndex>,
        effects: &EffectWriter,
        now: Stamp,
        extras: Extras<'_>,
    ) -> Result<Receipt, StoreError> {
        let Extras {
            settled,
            closes,
            merge_step,
            joint,
        } = extras;
        let effects = effects.bytes();
        if joint.is_none() {
            self.check_fits(effects.len())?;
        }
        let mut guard = self.commit.lock();
        let commit = &mut *guard;
        let own = commit.own.ok_or(StoreError::NotWriter)?;
        if drafted_by != Some(own) {
            return Err(StoreError::NotWriter);
        }
        if !effects.is_empty() {
            self.check_open()?;
        } else if self.is_leaving() && MoveMark::has_closed(&commit.history, own) {
            // The origin ends only when the place follows the mark.
            return Err(StoreError::NotWriter);
        }
        let stamp = commit.clock.tick(now);
        debug_assert_eq!(
            commit.own_sequence,
            commit.history.vv.high(own),
            "local records are numbered without gaps"
        );
        let sequence = commit.own_sequence + 1;
        let numbered = self.with_numbering(commit, closes);
        let closes = numbered.as_deref().unwrap_or(closes);
        let (gains, whole) = commit.history.own_gains(own);
        commit.header.clear();
        if gains.is_empty() && !whole && !settled && closes.is_empty() && merge_step.is_empty() {
            encode_plain(own, sequence, stamp, &mut commit.header);
        } else {
            let mut header = RecordHeader::plain(own, sequence, stamp);
            header.gains = gains;
            header.whole = whole;
            header.settled = settled;
            header.closes = closes.to_vec();
            header.merge_step = merge_step.to_vec();
            header.encode(&mut commit.header);
        }
        let history = &commit.history;
        let lsn = commit.frame.append_part(
            joint,
            [&commit.header, effects],
            &history.origins,
            &history.vv,
        );
        let has_marks = !closes.is_empty() || !merge_step.is_empty();
        self.point.note_record(lsn, effects, has_marks);
        commit
            .history
            .note_own(own, sequence, stamp, settled, closes);
        commit.own_sequence = sequence;
        if mark::carries_swap(closes) {
            self.note_numbering(commit);
        }
        Ok(Receipt {
            dot: Dot {
                origin: own,
                sequence,
            },
            lsn,
            stamp,
            bytes: (commit.header.len() + effects.len()) as u64,
        })
    }
}

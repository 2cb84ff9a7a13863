//! A database as a partition of a sharded cluster: it arrives, is written for a while, leaves, and is discarded.

use super::Database;
use crate::place::Place;
use tandem_merge::Origin;

impl Database {
    /// Returns its state as a partition.
    #[inline]
    pub fn place(&self) -> Place {
        self.place.load()
    }

    /// Returns the origin under which an instance with this origin writes to the database.
    pub fn origin_for(&self, instance: Origin) -> Origin {
        Origin {
            incarnation: instance.incarnation ^ self.place().stay(),
            ..instance
        }
    }

    /// Changes its state. Once this returns, no write that the state forbids gets a sequence.
    pub(crate) fn set_place(&self, place: Place) {
        let _joints = self.between_joints();
        let _commit = self.commit();
        self.place.store(place);
    }

    /// Writes on behalf of an instance with this origin, if its state allows that.
    pub(crate) fn write_for(&self, instance: Origin) {
        if self.place().is_written() {
            self.begin_origin(self.origin_for(instance));
        } else {
            self.end_origin();
        }
    }

    /// Ends the current segment of the log, so that it can be purged.
    pub fn begin_segment(&self) {
        let commit = &mut *self.commit();
        let history = &commit.history;
        commit.frame.roll(&history.origins, &history.vv);
    }

    /// Whether the database is absent, and still has records or the log of discarded ones.
    pub fn is_leftover(&self) -> bool {
        let has_records = || !self.commit().history.vv.is_empty();
        self.place().is_absent() && (has_records() || self.log.oldest_lsn() < self.serve_from())
    }
}

//! A database as a partition of a sharded cluster: it arrives, is written for a while, leaves, and is discarded.

use super::Database;
use crate::residence::{Residence, Tenancy};
use std::sync::atomic::Ordering;
use tandem_merge::Origin;

impl Database {
    /// Returns the use of the database.
    #[inline]
    pub fn tenancy(&self) -> Tenancy {
        match self.residence.tenancy.load(Ordering::Acquire) {
            0 => Tenancy::Open,
            1 => Tenancy::Closing,
            2 => Tenancy::Visiting,
            _ => Tenancy::Absent,
        }
    }

    /// Returns the origin under which an instance with this origin writes to the database.
    pub fn origin_for(&self, instance: Origin) -> Origin {
        let stay = self.residence.stay.load(Ordering::Acquire);
        Origin {
            incarnation: instance.incarnation ^ stay,
            ..instance
        }
    }

    /// Changes the residence. Once this returns, no write that it forbids gets a sequence.
    pub(crate) fn reside(&self, residence: Residence) {
        let (_commit, own) = (self.commit(), &self.residence);
        own.stay.store(residence.stay, Ordering::Release);
        let tenancy = residence.tenancy as u8;
        own.tenancy.store(tenancy, Ordering::Release);
    }

    /// Writes on behalf of an instance with this origin, if the residence allows it.
    pub(crate) fn write_for(&self, instance: Origin) {
        if self.tenancy() <= Tenancy::Closing {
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
        self.tenancy() == Tenancy::Absent
            && (has_records() || self.log.oldest_lsn() < self.serve_from())
    }
}

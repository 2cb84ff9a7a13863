//! A database as a partition of a sharded cluster: it arrives, is written for a while, leaves, and is discarded.

use super::Database;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use tandem_merge::Origin;

/// What an instance does with a database.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Residence {
    /// The use of the database.
    pub tenancy: Tenancy,
    /// Changes the incarnation of the local origin in this database. Each stay of a partition has another value, so a
    /// writer never continues an origin whose records it has discarded (merge-model.md, rule 8).
    pub stay: u64,
}

/// The uses of a database. Each allows less than the one before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Tenancy {
    /// A primary writes to it.
    #[default]
    Open,
    /// A primary writes only heartbeats.
    Closing,
    /// It receives and sends records, and no client sees it.
    Visiting,
    /// The store does not list it, and its data is garbage.
    Absent,
}

/// The residence of an open database. It changes under the commit lock.
#[derive(Debug, Default)]
pub(crate) struct SharedResidence {
    tenancy: AtomicU8,
    stay: AtomicU64,
}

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
    pub(crate) fn begin_segment(&self) {
        let commit = &mut *self.commit();
        let history = &commit.history;
        commit.frame.roll(&history.origins, &history.vv);
    }

    /// Whether the database is absent, and still has records or the log of discarded ones.
    pub fn is_leftover(&self) -> bool {
        let has_records = || self.commit().history.vv.rows().any(|(_, row)| row.high > 0);
        self.tenancy() == Tenancy::Absent
            && (has_records() || self.log.oldest_lsn() < self.serve_from())
    }
}

//! Tells which records after a damaged part of a segment recovery has accepted. The others must not be sent: the damage
//! may have destroyed the announcement of their origin, whose index now belongs to another origin.

use tandem_merge::{Dot, VersionVector};
use tandem_store::{Database, Lsn};

pub(super) struct Survivors {
    /// LSN at the end of the segment.
    end: Lsn,
    /// Version vector at that LSN, which excludes origins that reused an index later.
    at_end: VersionVector,
    /// Current version vector, which has the holes.
    held: VersionVector,
}

impl Survivors {
    /// Returns the survivors after `lsn`, or `None` if the database has no holes.
    pub(super) fn after(database: &Database, lsn: Lsn) -> Option<Self> {
        let (head, held) = {
            let commit = database.commit();
            (commit.head(), commit.history.vv.clone())
        };
        database.flush(head).ok()?;
        let next = database
            .log
            .segments()
            .into_iter()
            .find(|info| info.base > lsn);
        let (end, at_end) = next.map_or_else(|| (head, held.clone()), |info| (info.base, info.vv));
        held.has_holes().then_some(Self { end, at_end, held })
    }

    /// Whether the record at this LSN is a survivor, or lies in a later segment.
    pub(super) fn include(&self, lsn: Lsn, dot: Dot) -> bool {
        lsn >= self.end || (self.at_end.covers(dot) && self.held.covers(dot))
    }
}

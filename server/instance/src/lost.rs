//! Data that this instance has lost: whole databases, and records of a damaged log.
//!
//! A lost database looks like an empty one, so the identity lists it until a full resync has refilled it.

use crate::state::Instance;
use std::io;
use tandem_merge::VersionVector;
use tandem_proto::StoredDatabase;
use tandem_store::SYSTEM;
use tandem_store::database::Repair;

impl Instance {
    /// Stores which databases were missing at this start, or gives up all lost ones.
    pub fn note_lost(&self, missing: &[StoredDatabase], repair: Repair) -> anyhow::Result<()> {
        // A voter's promises and a shard's map cover all databases, so those are replaced together.
        let replaces_all = self.quorum.is_member() || self.shards.is_enabled();
        self.update(|meta| {
            let lost = &mut meta.lost_databases;
            if repair == Repair::GiveUp {
                meta.unfinished_resync &= lost.is_empty();
                lost.clear();
            } else {
                lost.extend(missing);
                lost.retain(|number| number.is_among(self.store.count()) || *number == SYSTEM);
                meta.unfinished_resync |= replaces_all && !lost.is_empty();
            }
        })?;
        if !replaces_all {
            // A hello names only open databases.
            for number in self.meta().lost_databases {
                self.store.open_stored(number)?;
            }
        }
        Ok(())
    }

    /// Notes that a full resync of a database is complete.
    pub fn note_refilled(&self, number: StoredDatabase) -> io::Result<()> {
        self.update(|meta| {
            meta.lost_databases.remove(&number);
        })
    }

    /// Returns the first lost database.
    pub fn lost_database(&self) -> Option<StoredDatabase> {
        self.meta.read().lost_databases.first().copied()
    }
}

/// Counts the records in holes, and the later ones of the same origins.
pub(crate) fn describe_holes(number: StoredDatabase, vv: &VersionVector) -> String {
    let missing: u64 = vv.holes().map(|(_, first, last)| last - first + 1).sum();
    let from_first_hole: u64 = vv
        .rows()
        .filter_map(|(_, row)| Some(row.high - row.holes.first()?.0 + 1))
        .sum();
    let intact = from_first_hole - missing;
    format!("database {number} has holes (records lost: {missing}, intact after them: {intact})")
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_merge::{OriginIndex, Row};

    #[test]
    fn the_records_between_and_after_holes_count_as_intact() {
        let mut vv = VersionVector::new();
        let holes = vec![(3, 5), (9, 9)];
        vv.set_row(OriginIndex(0), Row { high: 20, holes });
        vv.raise(OriginIndex(1), 50);
        assert_eq!(
            describe_holes(StoredDatabase(0), &vv),
            "database 0 has holes (records lost: 4, intact after them: 14)"
        );
    }
}

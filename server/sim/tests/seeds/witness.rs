//! What groups in quorum mode have shown to the outside, and who has led them. Only the checkers see it.

use crate::instance::{Held, Instance};
use crate::ledger::Write;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use tandem_link::quorum::Barrier;
use tandem_merge::Origin;
use tandem_proto::StoredDatabase;
use tandem_proto::status::quorum::Term;
use tandem_store::SYSTEM;

/// The highest sequence by database and origin.
#[derive(Debug, Clone, Default)]
pub(crate) struct Records(BTreeMap<(StoredDatabase, Origin), u64>);

impl Records {
    pub(crate) fn of(held: &Held) -> Self {
        Self(held.iter().map(|(key, row)| (*key, row.high)).collect())
    }

    /// Keeps the records of some origins.
    pub(crate) fn only(mut self, is_kept: impl Fn(Origin) -> bool) -> Self {
        self.0.retain(|(_, origin), _| is_kept(*origin));
        self
    }

    /// Keeps the records of some databases.
    pub(crate) fn of_databases(mut self, is_kept: impl Fn(StoredDatabase) -> bool) -> Self {
        self.0.retain(|(database, _), _| is_kept(*database));
        self
    }

    /// Leaves out the partitions that an instance does not serve.
    pub(crate) fn shown_by(self, instance: &Instance) -> Self {
        self.of_databases(|number| number == SYSTEM || instance.shards.shows(number))
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (key, high) in &other.0 {
            let own = self.0.entry(*key).or_default();
            *own = (*own).max(*high);
        }
    }

    /// Describes a record that `other` lacks.
    pub(crate) fn beyond(&self, other: &Self) -> Option<String> {
        self.0.iter().find_map(|(key @ (database, origin), high)| {
            let theirs = other.0.get(key).copied().unwrap_or(0);
            (theirs < *high).then(|| {
                format!(
                    "records {}..={high} of {origin:?} in database {database}",
                    theirs + 1
                )
            })
        })
    }
}

/// A reply that waits for its barrier.
#[derive(Debug)]
pub(crate) struct Withheld {
    pub(crate) barrier: Barrier,
    /// The records that its command may have seen.
    pub(crate) shown: Records,
    /// On a primary: a record that it lacked, although the group had shown it before the command began.
    pub(crate) missed: Option<String>,
    /// The writes in the ledger that it acknowledges.
    pub(crate) writes: Vec<Write>,
    /// The id that it hands out.
    pub(crate) id: Option<i64>,
}

/// A leader that a majority has followed.
#[derive(Debug)]
pub(crate) struct Reign {
    pub(crate) origin: Origin,
    /// The records that it had before its first write.
    pub(crate) inherited: Records,
}

/// The history of one group.
#[derive(Debug, Default)]
pub(crate) struct Chronicle {
    /// The records in released replies, and those of its leaders that other groups have received.
    pub(crate) shown: Records,
    /// Its leaders since it last had a primary in Async mode, which merges what they have discarded.
    pub(crate) reigns: BTreeMap<Term, Reign>,
}

#[derive(Debug, Default)]
pub(crate) struct Witness {
    pub(crate) groups: BTreeMap<usize, Chronicle>,
    /// The waiting replies of each instance, oldest first.
    pub(crate) withheld: BTreeMap<usize, VecDeque<Withheld>>,
    pub(crate) ids: BTreeSet<i64>,
    /// Instances whose data was not compared with that of another one since they have discarded records.
    pub(crate) rewound: BTreeSet<usize>,
    /// Instances that have merged a full resync from another group. It bypasses their log, and so the commit point.
    pub(crate) merged: BTreeSet<usize>,
}

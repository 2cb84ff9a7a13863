//! A state that the volume of a voter has reached, and from which no crash can take it back.

use serde::{Deserialize, Serialize};
use tandem_merge::VersionVector;
use tandem_proto::status::quorum::{CharterStamp, Term};
use tandem_proto::{InstanceId, StoredDatabase};
use tandem_store::Database;

/// The number of records that one database has had. It only grows within a term and a stay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extent {
    pub(crate) database: StoredDatabase,
    /// Differs for each time that a partition is in this shard; 0 for an ordinary database.
    pub(crate) stay: u64,
    pub(crate) records: u64,
}

impl Extent {
    /// Counts the records in a vector of this database. Returns `None` for a partition that is moving.
    pub(crate) fn of(database: &Database, vv: &VersionVector) -> Option<Self> {
        let place = database.place();
        let highs = vv.rows().map(|(_, row)| row.high);
        place.is_served().then_some(Self {
            database: database.number,
            stay: place.stay(),
            records: highs.fold(0, u64::saturating_add),
        })
    }
}

/// Promises and records that a voter is known to have stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Milestone {
    /// A run of the process that stored them.
    pub(crate) run: u64,
    pub(crate) promised: Term,
    pub(crate) promised_to: InstanceId,
    pub(crate) synced: Term,
    pub(crate) stamp: CharterStamp,
    pub(crate) extents: Vec<Extent>,
    /// Whether the records were synced. Otherwise they survive unless the voter knows that it is doubtful.
    pub(crate) is_durable: bool,
}

impl Milestone {
    /// Describes either end of a link on which a replica has voted, while the leader counted unsynced records.
    pub(crate) fn of_link(run: u64, term: Term, leader: InstanceId, extents: Vec<Extent>) -> Self {
        Self {
            run,
            promised: term,
            promised_to: leader,
            synced: term,
            stamp: CharterStamp::default(),
            extents,
            is_durable: false,
        }
    }
}

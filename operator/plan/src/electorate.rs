//! The voters of a group in quorum mode, as its claim names them.
//!
//! ```text
//! claim: new seats, the old ones become `earlier` ─▶ SetVoters ─▶ a majority of the new seats has all writes
//!                                                              ─▶ claim: `earlier` is emptied
//! ```
//!
//! A promotion in between needs enough voters of both, so every change is safe whenever it is interrupted.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tandem_api::InstanceName;
use tandem_proto::InstanceId;
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::quorum::{Ballot, Seats, Voters};

/// The voters in a claim.
///
/// Invariant: every set of voters that a primary has ever used, and whose writes no later set has inherited, is
/// `seats` or in `earlier`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Electorate {
    /// Increases with each change of `seats`.
    pub version: u64,
    /// Id of the data directory of each voter, or [`VACANT`](tandem_proto::status::quorum::VACANT).
    pub seats: BTreeMap<InstanceName, InstanceId>,
    /// Previous seats.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Seats>,
}

impl Electorate {
    /// Returns the voters for a server.
    pub fn voters(&self) -> Voters {
        Voters {
            version: self.version,
            current: self.seats.values().cloned().collect(),
            earlier: self.earlier.clone(),
        }
    }

    /// Returns the next version, with these seats.
    #[must_use]
    pub fn with_seats(&self, seats: BTreeMap<InstanceName, InstanceId>) -> Self {
        let Voters {
            current,
            mut earlier,
            ..
        } = self.voters();
        if !earlier.contains(&current) {
            earlier.push(current);
        }
        Self {
            version: self.version + 1,
            seats,
            earlier,
        }
    }

    /// Whether the promotion of `candidate` can succeed with these instances, as the server will judge it.
    pub fn admits<'a>(
        &self,
        candidate: &InstanceStatus,
        answering: impl Iterator<Item = &'a InstanceStatus>,
    ) -> bool {
        let synced = candidate.ballot().synced;
        let ballots = answering.map(InstanceStatus::ballot);
        let ballots: Vec<Ballot> = ballots.filter_map(|it| it.counted_for(synced)).collect();
        self.voters().are_covered_by(&ballots)
    }

    /// Whether an instance has a seat with this data directory.
    pub fn has_seat(&self, name: &InstanceName, status: &InstanceStatus) -> bool {
        self.seats.get(name) == Some(&status.instance_id)
    }
}

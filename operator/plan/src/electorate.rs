//! The voters of a group in quorum mode, as its claim names them.
//!
//! ```text
//! claim: new seats, the old ones become `earlier` ─▶ SetVoters ─▶ a majority of the new seats has all writes
//!                                                              ─▶ claim: `earlier` is emptied
//! ```
//!
//! A promotion in between needs enough voters of both, so every change is safe whenever it is interrupted.
//!
//! Voters that elect change their seats themselves, after `Prefer` instead of `SetVoters`. The claim takes the same steps,
//! so that it is valid whenever the operator has to promote again.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tandem_api::InstanceName;
use tandem_proto::InstanceId;
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::quorum::{Authority, Ballot, Mandate, Seats, Voters, are_same_seats};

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
    /// Last round of the claim's epoch whose election was recorded.
    #[serde(default)]
    pub round: u64,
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
            round: self.round,
        }
    }

    /// Returns these voters with the sets and the version that a leader has reached by itself, if any is missing.
    pub(crate) fn including(&self, led: &Voters) -> Option<Self> {
        let own = self.voters();
        let is_missing = |seats: &&Seats| !own.sets().any(|it| are_same_seats(it, seats));
        let differs = !are_same_seats(&own.current, &led.current);
        let mut next = self.clone();
        next.earlier.extend(led.sets().filter(is_missing).cloned());
        next.version = next.version.max(led.version + u64::from(differs));
        (next != *self).then_some(next)
    }

    /// Returns the instance whose seat has this id.
    pub(crate) fn name_of(&self, id: &InstanceId) -> Option<&InstanceName> {
        let found = self.seats.iter().find(|(_, seated)| *seated == id);
        found.map(|(name, _)| name)
    }

    /// Whether the promotion of `candidate` can succeed with these instances, as the server will judge it.
    ///
    /// A charter is no obstacle if all instances answer. Either it has its majorities then, or the promotion is forced.
    pub fn admits<'a>(
        &self,
        candidate: &InstanceStatus,
        answering: impl Iterator<Item = &'a InstanceStatus>,
    ) -> bool {
        let own = candidate.ballot();
        let ballots: Vec<Ballot> = answering.map(InstanceStatus::ballot).collect();
        let voters = self.voters();
        let wins =
            |authority| Mandate::new(authority, &voters, &ballots).is_granted(&own, &ballots);
        wins(Authority::Force)
            && (ballots.len() >= self.seats.len() || wins(Authority::Appointment))
    }

    /// Whether an instance has a seat with this data directory.
    pub fn has_seat(&self, name: &InstanceName, status: &InstanceStatus) -> bool {
        self.seats.get(name) == Some(&status.instance_id)
    }
}

//! Predicts from the notices whether a candidacy would win, and orders the voters that could stand.

use super::facts::{Facts, TICK_MS};
use super::notice::{Activity, Notice, Readiness, Stance};
use super::peers::{Peer, Peers, call_timeout_ms};
use crate::Rule;
use crate::quorum::{Nomination, ballot_timeout_for};
use crate::session::hearing::{Ailment, Stage};
use std::cmp::Reverse;
use tandem_proto::status::quorum::{
    Authority, Ballot, Charter, ElectionCause, ElectionMode, Mandate, Term,
};
use tandem_proto::{Epoch, InstanceId};

/// Reason why an instance without a leader does not stand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("this instance is not a voter")]
    NoSeat,
    #[error("elections are paused")]
    Paused,
    #[error("this instance has priority 0")]
    Priority,
    #[error("the data of this instance is incomplete")]
    Incomplete,
    #[error("the disk or the workers of this instance have failed")]
    Ailing,
    #[error("this instance has a full volume or a damaged file, and the primary still runs")]
    Impaired,
    #[error("this instance is fenced or shutting down")]
    Held,
    #[error("the last candidacy of this instance has failed")]
    Backoff,
    #[error("the last election was caused by a timeout too, and its cooldown has not ended")]
    Cooldown,
    #[error("no majority of the voters answers and has lost the primary")]
    NoMajority,
    #[error(
        "the voters that answer cannot vouch that this instance would get every acknowledged write"
    )]
    NoCover,
}

/// Orders candidates; the greatest stands first. Records come after the priority, because a candidate collects them.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Merit<'a> {
    synced: Term,
    readiness: Readiness,
    has_led: bool,
    priority: Reverse<u32>,
    records: u64,
    id: Reverse<&'a InstanceId>,
}

impl<'a> Merit<'a> {
    fn new(charter: &Charter, stance: &'a Stance, records: u64) -> Self {
        let id = &stance.ballot.id;
        Self {
            synced: stance.ballot.synced,
            readiness: stance.readiness,
            has_led: charter.leader == *id,
            priority: Reverse(charter.priority_of(id)),
            records,
            id: Reverse(id),
        }
    }
}

/// The notices of a group with a binding charter, as one instance sees them.
#[derive(Debug)]
pub(super) struct Poll<'a> {
    pub(super) facts: &'a Facts,
    pub(super) charter: &'a Charter,
    pub(super) peers: &'a Peers,
}

impl<'a> Poll<'a> {
    pub(super) fn of(facts: &'a Facts, peers: &'a Peers) -> Option<Self> {
        let charter = facts.binding_charter()?;
        Some(Self {
            facts,
            charter,
            peers,
        })
    }

    fn confirmed(&self) -> impl Iterator<Item = &Notice> {
        self.peers.all().filter_map(|it| it.confirmed(self.facts))
    }

    fn authority(&self) -> Authority {
        if self.facts.omits(Rule::Pause) {
            Authority::Appointment
        } else {
            Authority::Election
        }
    }

    /// Checks whether this instance may stand at all. The last leader may resume whatever the mode and its priority.
    pub(super) fn readiness(&self, ailment: Option<Ailment>) -> Result<Readiness, Obstacle> {
        let facts = self.facts;
        let has_led = self.charter.leader == *facts.id();
        let is_paused = self.charter.mode == ElectionMode::Paused && !facts.omits(Rule::Pause);
        let is_unwanted = self.charter.priority_of(facts.id()) == 0;
        if !self.charter.voters.contains(facts.id()) {
            Err(Obstacle::NoSeat)
        } else if is_paused && !has_led {
            Err(Obstacle::Paused)
        } else if is_unwanted && !has_led {
            Err(Obstacle::Priority)
        } else if facts.vitals.is_held || facts.vitals.only_follows || facts.vitals.is_leaving {
            Err(Obstacle::Held)
        } else if matches!(ailment, Some(Ailment::Disk | Ailment::Workers)) {
            Err(Obstacle::Ailing)
        } else if !facts.ballot.is_complete {
            Err(Obstacle::Incomplete)
        } else if is_unwanted || facts.vitals.is_impaired {
            Ok(Readiness::Reluctant)
        } else {
            Ok(Readiness::Ready)
        }
    }

    /// Whether a voter that could stand, and has lost nothing, has records of the same term that this instance lacks.
    pub(super) fn is_behind(&self) -> bool {
        self.confirmed().any(|it| {
            it.stance.readiness >= Readiness::Reluctant
                && !it.stance.ballot.is_doubtful
                && it.stance.ballot.synced == self.facts.ballot.synced
                && it.records > self.facts.records
        })
    }

    /// The pre-vote: counts the ballots of the voters that back no other instance, as the candidacy would.
    pub(super) fn count(&self, own: &Ballot) -> Result<(), Obstacle> {
        let facts = self.facts;
        if facts.omits(Rule::PreVote) {
            return Ok(());
        }
        let mut all = vec![own.clone()];
        let mut willing = all.clone();
        for Notice { stance, .. } in self.confirmed() {
            all.push(stance.ballot.clone());
            let is_free = stance.backs.as_ref().is_none_or(|it| it == facts.id());
            if (is_free || facts.omits(Rule::Hearing)) && stance.ailment != Some(Ailment::Disk) {
                willing.push(stance.ballot.clone());
            }
        }
        let mandate = Mandate::new(self.authority(), &self.charter.voters, &all);
        let is_waived = facts.omits(Rule::Majority) && mandate.voters.are_covered_by(&willing);
        if mandate.is_granted(own, &willing) || is_waived {
            Ok(())
        } else if !mandate.admits(facts.id()) {
            Err(Obstacle::Paused)
        } else if mandate
            .voters
            .has_majorities(|id| willing.iter().any(|it| it.id == *id))
        {
            Err(Obstacle::NoCover)
        } else {
            Err(Obstacle::NoMajority)
        }
    }

    /// Returns how long this instance leaves the first move to better candidates, and to voters that have yet to answer.
    pub(super) fn delay_ms(&self, own: &Stance) -> u64 {
        let facts = self.facts;
        let merit = Merit::new(self.charter, own, facts.records);
        let better = self.confirmed().filter(|it| {
            it.stance.readiness >= Readiness::Reluctant
                && !it.stance.leads_or_stands()
                && Merit::new(self.charter, &it.stance, it.records) > merit
        });
        let is_awaited = |id: &InstanceId| {
            let is_open = |it: &Peer| !it.has_failed() && it.confirmed(facts).is_none();
            *id != facts.promised_to && self.peers.get(id).is_some_and(is_open)
        };
        let is_early = self.charter.voters.ids().iter().any(is_awaited);
        better.count() as u64 * facts.suspicion_ms() + u64::from(is_early) * TICK_MS
    }

    /// Whether an instance would follow the leader of this term, but is bound by a candidacy that has failed.
    pub(super) fn is_outbid(&self, term: Term) -> bool {
        self.confirmed().any(|Notice { stance, .. }| {
            (stance.promised > term || stance.epoch > term.epoch)
                && stance.activity == Activity::Idle
                && stance.backs.as_ref().is_none_or(|it| it == self.facts.id())
        })
    }

    /// Returns the voter to which this leader can hand over, provided that a majority remains. `named` is its earlier
    /// choice, which may have begun to stand.
    pub(super) fn successor(&self, named: Option<&InstanceId>) -> Option<InstanceId> {
        let office = self.facts.office.as_ref()?;
        let present = self.peers.all().filter(|it| !it.has_failed());
        let staying: Vec<&Notice> = present
            .filter_map(|it| it.notice.as_ref())
            .filter(|it| {
                office.in_sync.contains(&it.id) && it.stance.readiness != Readiness::Leaving
            })
            .collect();
        let stays = |id: &InstanceId| staying.iter().any(|it| it.id == *id);
        if self.charter.mode != ElectionMode::Automatic
            || !self.charter.voters.has_majorities(stays)
        {
            return None;
        }
        let is_named = |notice: &Notice| Some(&notice.id) == named;
        staying
            .into_iter()
            .filter(|it| it.stance.readiness == Readiness::Ready)
            .filter(|it| is_named(it) || it.stance.activity == Activity::Following(Stage::Voting))
            .max_by_key(|&it| {
                (
                    is_named(it),
                    Merit::new(self.charter, &it.stance, it.records),
                )
            })
            .map(|it| it.id.clone())
    }

    /// Returns the order to stand.
    ///
    /// A leader that hands over is sealed first. A silent one is not asked: its lease is over, and the wait for its ballot
    /// would prolong a split vote.
    pub(super) fn nomination(&self, cause: ElectionCause, defeats: u32) -> Nomination<InstanceId> {
        let leader = &self.facts.promised_to;
        let first = (cause == ElectionCause::Shutdown).then(|| leader.clone());
        let heard = self
            .peers
            .get(leader)
            .and_then(|it| it.heard_within(self.facts, self.facts.timeout_ms()));
        // The ballots may show a later charter than this instance has stored.
        let charters = self
            .confirmed()
            .filter_map(|it| it.stance.ballot.charter.as_deref());
        let later = charters.filter(|it| it.stamp > self.charter.stamp);
        let mut from = self.charter.voters.ids();
        from.extend(later.flat_map(|it| it.voters.ids()));
        from.sort();
        from.dedup();
        from.retain(|id| id != self.facts.id());
        if first.is_some() || (cause == ElectionCause::Silent && heard.is_none()) {
            from.retain(|id| id != leader);
        }
        Nomination {
            epoch: self.epoch(),
            voters: self.charter.voters.clone(),
            first,
            from,
            authority: self.authority(),
            ballot_timeout_ms: ballot_timeout_for(call_timeout_ms(self.facts), defeats),
        }
    }

    /// Returns a new epoch, unless this instance has led the latest one and can resume it with the next round.
    fn epoch(&self) -> Epoch {
        let facts = self.facts;
        let stances = || self.peers.notices().map(|it| &it.stance);
        let latest = stances().map(|it| it.epoch).fold(facts.epoch, Epoch::max);
        let is_contested = stances().any(|it| {
            it.promised > facts.promised
                || (it.promised.epoch == latest && it.promised_to != *facts.id())
        });
        let is_own = facts.led_epoch == latest && facts.promised_to == *facts.id();
        if is_own && !is_contested && facts.office.is_none() {
            latest
        } else {
            Epoch(latest.0.saturating_add(1))
        }
    }
}

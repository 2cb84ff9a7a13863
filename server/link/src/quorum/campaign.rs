//! The count of ballots during a promotion.

use crate::Rule;
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{Authority, Ballot, ElectionMode, Mandate, Voters};

/// The ballots that a candidate has received. `A` is the address of a voter.
#[derive(Debug)]
pub(super) struct Campaign<A> {
    authority: Authority,
    /// The voters in the nomination.
    named: Voters,
    own: Ballot,
    others: Vec<(A, Ballot)>,
    /// For each ballot: the leader to which the voter has granted a lease, and when that lease ends.
    leases: Vec<(InstanceId, u64)>,
    /// Ids of all instances that have answered. A former leader among them has resigned, so its lease is void.
    sealed: Vec<InstanceId>,
    omitted: Option<Rule>,
}

impl<A: PartialEq> Campaign<A> {
    /// Begins with the candidate's own ballot.
    pub(super) fn new(
        authority: Authority,
        named: Voters,
        own: Ballot,
        omitted: Option<Rule>,
        now_ms: u64,
    ) -> Self {
        Self {
            authority,
            named,
            leases: vec![(own.lease_holder.clone(), now_ms + own.lease_left_ms)],
            sealed: vec![own.id.clone()],
            own,
            others: Vec::new(),
            omitted,
        }
    }

    /// Adds a ballot that has just arrived. Its promise and its charter matter even if its records do not
    /// [count](Ballot::counted_for).
    pub(super) fn add(&mut self, address: A, ballot: Ballot, now_ms: u64) {
        self.sealed.push(ballot.id.clone());
        if ballot.id != self.own.id {
            let end_ms = now_ms.saturating_add(ballot.lease_left_ms);
            self.leases.push((ballot.lease_holder.clone(), end_ms));
            self.others.push((address, ballot));
        }
    }

    /// Removes the ballot of a voter whose records could not be collected.
    pub(super) fn remove(&mut self, address: &A) {
        self.others.retain(|(known, _)| known != address);
    }

    fn ballots(&self) -> Vec<Ballot> {
        let others = self.others.iter().map(|(_, ballot)| ballot);
        others.chain([&self.own]).cloned().collect()
    }

    fn mandate(&self, ballots: &[Ballot]) -> Mandate {
        let mut mandate = match self.omitted {
            Some(Rule::LatestCharter) => {
                Mandate::new(self.authority, &self.named, std::slice::from_ref(&self.own))
            }
            _ => Mandate::new(self.authority, &self.named, ballots),
        };
        if self.omitted == Some(Rule::Pause)
            && let Some(charter) = &mut mandate.charter
            && charter.mode == ElectionMode::Paused
        {
            charter.leader.clone_from(&self.own.id);
        }
        mandate
    }

    /// Returns the mandate of the candidate, if the ballots suffice.
    pub(super) fn victory(&self) -> Option<Mandate> {
        let mut ballots = self.ballots();
        let mandate = self.mandate(&ballots);
        let is_won = match self.omitted {
            Some(Rule::Seal) => true,
            Some(Rule::Majority) => {
                ballots.retain(|it| it.synced <= self.own.synced);
                mandate.voters.are_covered_by(&ballots)
            }
            _ => mandate.is_granted(&self.own, &ballots),
        };
        is_won.then_some(mandate)
    }

    pub(super) fn is_won(&self) -> bool {
        self.victory().is_some()
    }

    /// Returns the voters whose records the candidate needs. Those of an earlier term have no committed record that it
    /// lacks, and may have discarded ones.
    ///
    /// A handover counts only if its source has the id and the run in the ballot. Otherwise the voter may have lost
    /// data since, and its ballot must be [removed](Self::remove).
    pub(super) fn sources(&self) -> impl Iterator<Item = &(A, Ballot)> {
        self.others.iter().filter(|(_, ballot)| {
            ballot.synced == self.own.synced && ballot.is_complete && ballot.has_records
        })
    }

    /// Returns the time from which no earlier leader serves reads.
    ///
    /// A lease needs the votes of a majority, and the ballots intersect every majority. So one of them reports each
    /// lease that may still run.
    pub(super) fn leases_end_ms(&self) -> u64 {
        let leases = self.leases.iter();
        let held = leases.filter(|(holder, _)| !self.sealed.contains(holder));
        held.map(|(_, end_ms)| *end_ms).max().unwrap_or(0)
    }

    /// Explains why the ballots do not suffice.
    pub(super) fn shortfall(&self) -> String {
        let mut ballots = self.ballots();
        let mandate = self.mandate(&ballots);
        if !mandate.admits(&self.own.id) {
            return "the elections of this group are paused or have ended".to_owned();
        }
        ballots.retain(|it| it.synced <= self.own.synced);
        let seats = &mandate.voters.current;
        let answered = seats.iter().filter(|id| self.sealed.contains(id)).count();
        let usable = ballots.iter().filter(|it| seats.contains(&it.id)).count();
        let seats = seats.len();
        format!(
            "{answered} of {seats} voters have answered, and {usable} can vouch for this instance, which is not enough \
             to have every acknowledged write; start the others, or promote the one that is most up to date"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_proto::Epoch;
    use tandem_proto::status::quorum::Term;

    /// Whether `a` wins with the incomplete voter `b`, and without `c`. The epochs are those in which they are synced.
    fn wins(own_epoch: u64, voter_epoch: u64) -> bool {
        let ballot = |id: &str, epoch| Ballot {
            id: id.into(),
            synced: Term {
                epoch: Epoch(epoch),
                round: 0,
            },
            is_complete: id == "a",
            has_records: true,
            ..Ballot::default()
        };
        let voters = Voters {
            current: ["a", "b", "c"].map(InstanceId::from).into(),
            ..Voters::default()
        };
        let mut campaign = Campaign::new(
            Authority::Appointment,
            voters,
            ballot("a", own_epoch),
            None,
            0,
        );
        campaign.add("b", ballot("b", voter_epoch), 0);
        assert!(campaign.sources().next().is_none());
        campaign.is_won()
    }

    #[test]
    fn an_incomplete_voter_counts_only_if_it_has_acknowledged_nothing() {
        assert!(wins(4, 0));
        assert!(!wins(4, 4), "it may have lost committed writes");
        assert!(!wins(0, 0), "it may have lost writes of Async mode");
    }
}

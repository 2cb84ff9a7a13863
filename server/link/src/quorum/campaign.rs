//! The count of ballots during a promotion.

use super::state::Quorum;
use crate::Rule;
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{Ballot, Voters};

/// The ballots that a candidate has received. `A` is the address of a voter.
#[derive(Debug)]
pub(super) struct Campaign<A> {
    voters: Voters,
    own: Ballot,
    others: Vec<(A, Ballot)>,
    /// For each ballot: the leader to which the voter has granted a lease, and when that lease ends.
    leases: Vec<(InstanceId, u64)>,
    /// Ids of all instances that have answered. A former leader among them has resigned, so its lease is void.
    sealed: Vec<InstanceId>,
    skips_voters: bool,
}

impl<A: PartialEq> Campaign<A> {
    /// Begins with the candidate's own ballot.
    pub(super) fn new(quorum: &Quorum, voters: Voters, own: Ballot, now_ms: u64) -> Self {
        Self {
            voters,
            leases: vec![(own.lease_holder.clone(), now_ms + own.lease_left_ms)],
            sealed: vec![own.id.clone()],
            own,
            others: Vec::new(),
            skips_voters: quorum.omits(Rule::Seal),
        }
    }

    /// Adds a ballot that has just arrived, if it [counts](Ballot::counted_for).
    pub(super) fn add(&mut self, address: A, ballot: Ballot, now_ms: u64) {
        self.sealed.push(ballot.id.clone());
        if let Some(ballot) = ballot.counted_for(self.own.synced)
            && ballot.id != self.own.id
        {
            let end_ms = now_ms + ballot.lease_left_ms;
            self.leases.push((ballot.lease_holder.clone(), end_ms));
            self.others.push((address, ballot));
        }
    }

    /// Removes the ballot of a voter whose records could not be collected.
    pub(super) fn remove(&mut self, address: &A) {
        self.others.retain(|(known, _)| known != address);
    }

    /// Whether the ballots suffice.
    pub(super) fn is_won(&self) -> bool {
        let others = self.others.iter().map(|(_, ballot)| ballot);
        let ballots: Vec<Ballot> = others.chain([&self.own]).cloned().collect();
        self.skips_voters || self.voters.are_covered_by(&ballots)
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
        let seats = &self.voters.current;
        let answered = seats.iter().filter(|id| self.sealed.contains(id)).count();
        let ballots = self.others.iter().map(|(_, it)| it).chain([&self.own]);
        let usable = ballots.filter(|it| seats.contains(&it.id)).count();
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
        let quorum = Quorum::default();
        let mut campaign = Campaign::new(&quorum, voters, ballot("a", own_epoch), 0);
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

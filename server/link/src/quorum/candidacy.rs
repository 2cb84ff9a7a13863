//! The steps of a promotion, which the server and the simulator both run. An [`Event`] and the time go in, and the next
//! [`Action`] comes out.
//!
//! ```text
//! ask the old primary ─▶ seal itself ─▶ ask the others ─▶ count ─▶ collect ─▶ wait for the leases ─▶ lead
//!                                                          ▲          │
//!                                                          └──────────┘ a voter's records are missing
//! ```

use super::campaign::Campaign;
use super::state::{Quorum, QuorumError};
use crate::Rule;
use tandem_proto::status::quorum::{Authority, Ballot, Mandate, Term, Voters};
use tandem_proto::{Code, Epoch, InstanceId, Refusal};

/// Bounds of the timeout for the answer of another voter.
pub const CALL_TIMEOUT_MS_MIN: u64 = 1_000;
const CALL_TIMEOUT_MS_MAX: u64 = 5_000;
/// Timeout for a ballot in a promotion that is ordered. It has one attempt, and even a late ballot deposes the primary.
pub const ORDERED_BALLOT_TIMEOUT_MS: u64 = CALL_TIMEOUT_MS_MAX;
/// Longest timeout for a ballot in an election. The other voters give a candidate up after 30 seconds.
const BALLOT_TIMEOUT_MS_MAX: u64 = 20_000;

/// Returns the timeout for the answer of another voter, such as a ballot, in a group with this election timeout.
pub fn call_timeout_for(election_timeout_ms: u64) -> u64 {
    election_timeout_ms.clamp(CALL_TIMEOUT_MS_MIN, CALL_TIMEOUT_MS_MAX)
}

/// Returns the timeout for a ballot in an election, after this many defeats in a row.
///
/// A voter stores its promise before it answers, and each election needs a new one. With a fixed timeout, voters whose
/// disks take longer than that would never elect.
pub(crate) fn ballot_timeout_for(call_timeout_ms: u64, defeats: u32) -> u64 {
    let factor = 2_u64.saturating_pow(defeats);
    call_timeout_ms
        .saturating_mul(factor)
        .min(BALLOT_TIMEOUT_MS_MAX)
}

/// The order to promote an instance. `A` is the address of another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nomination<A> {
    /// The epoch to lead.
    pub epoch: Epoch,
    /// The voters of that epoch, unless a ballot has a binding charter.
    pub voters: Voters,
    /// A primary that still runs. It is sealed first, so that its last writes reach a majority.
    pub first: Option<A>,
    /// The other instances to ask.
    pub from: Vec<A>,
    /// The grounds on which the instance stands.
    pub authority: Authority,
    /// Time after which an instance that was asked counts as silent.
    pub ballot_timeout_ms: u64,
}

/// The answer to a request for a ballot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The instance has promised the term.
    Granted(Ballot),
    /// It knows of a later term, or of another candidate for this epoch. Holds its reply.
    Superseded(Refusal),
    /// It has refused for another reason, such as a failed disk.
    Refused,
    /// No readable answer has arrived in time.
    Silent,
}

impl From<Refusal> for Answer {
    fn from(refusal: Refusal) -> Self {
        match refusal.code {
            Code::Stale => Self::Superseded(refusal),
            _ => Self::Refused,
        }
    }
}

/// The outcome of an [`Action`].
#[derive(Debug)]
pub enum Event<A> {
    /// Follows `Ask` and `Wait`: all answers that have arrived since the last such event, which may be none.
    Answers(Vec<(A, Answer)>),
    /// Follows `Seal`: the candidate's own ballot.
    Sealed(Ballot),
    /// Follows `Collect`: the instance id and the run of each voter whose records are now all here.
    Collected(Vec<(InstanceId, u64)>),
}

/// The next step of a promotion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action<A> {
    /// Ask these instances for their ballots, without waiting for the answers.
    Ask(Vec<A>),
    /// Wait until this time, or else for the next answer.
    Wait(Option<u64>),
    /// End its own writes, and promise the term to itself.
    Seal,
    /// Fetch the records of these voters, each by a new handover. An older one may end before the voter's ballot.
    Collect(Vec<A>),
    /// Become the leader. This ends the promotion.
    Lead(Mandate),
}

/// Reason why a promotion has failed. The text is the complete error reply.
#[derive(Debug, thiserror::Error)]
pub enum Defeat {
    /// The ballots do not suffice.
    #[error("NOREPLICAS {0}")]
    NoMajority(String),
    /// A voter has promised a later term. Holds its reply.
    #[error("{0}")]
    Superseded(Refusal),
}

#[derive(Debug)]
enum Phase<A> {
    /// Waits for the answer of the old primary.
    Opening,
    /// Waits for its own ballot.
    Sealing,
    /// Waits for enough ballots of others.
    Counting(Box<Campaign<A>>),
    /// Waits for the records of the campaign's sources.
    Collecting(Box<Campaign<A>>),
    /// Waits for the leases of earlier leaders to end.
    Won { at_ms: u64, mandate: Mandate },
    /// Has ended with [`Action::Lead`] or a [`Defeat`].
    Ended,
}

/// A promotion in progress. An instance runs one at a time.
#[derive(Debug)]
pub struct Candidacy<A> {
    term: Term,
    nomination: Nomination<A>,
    phase: Phase<A>,
    /// Number of instances that were asked and have not answered yet.
    awaited: usize,
    /// The ballots that are not counted yet.
    ballots: Vec<(A, Ballot)>,
    /// The refusal of a voter that has promised a later term.
    superseded: Option<Refusal>,
}

impl<A: Clone + PartialEq> Candidacy<A> {
    /// Begins the promotion of the instance with this id.
    pub fn begin(
        quorum: &Quorum,
        id: &InstanceId,
        mut nomination: Nomination<A>,
    ) -> Result<(Self, Action<A>), QuorumError> {
        let term = quorum.next_term(nomination.epoch);
        quorum.check_seal(term, id)?;
        if quorum.omits(Rule::Seal) {
            nomination.first = None;
            nomination.from.clear();
        }
        let first = Vec::from_iter(nomination.first.clone());
        let candidacy = Self {
            term,
            nomination,
            phase: Phase::Opening,
            awaited: first.len(),
            ballots: Vec::new(),
            superseded: None,
        };
        Ok((candidacy, Action::Ask(first)))
    }

    /// Returns the term that the instance stands for.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns the next action, given the outcome of the last one. `now_ms` is on the clock that leases use.
    ///
    /// # Panics
    ///
    /// If the event is not the outcome of the last action, or the promotion has ended.
    pub fn step(
        &mut self,
        quorum: &Quorum,
        event: Event<A>,
        now_ms: u64,
    ) -> Result<Action<A>, Defeat> {
        let phase = std::mem::replace(&mut self.phase, Phase::Ended);
        match (phase, event) {
            (Phase::Opening, Event::Answers(answers)) => {
                self.receive(answers);
                Ok(self.await_old_primary())
            }
            (Phase::Sealing, Event::Sealed(own)) => Ok(self.ask_others(quorum, own, now_ms)),
            (Phase::Counting(campaign), Event::Answers(answers)) => {
                self.receive(answers);
                self.count(quorum, campaign, now_ms)
            }
            (Phase::Collecting(campaign), Event::Collected(runs)) => {
                Ok(self.confirm(campaign, &runs, now_ms))
            }
            (Phase::Won { at_ms, mandate }, Event::Answers(_)) => {
                Ok(self.await_leases(mandate, at_ms, now_ms))
            }
            _ => unreachable!("an event is the outcome of the last action"),
        }
    }

    fn receive(&mut self, answers: Vec<(A, Answer)>) {
        assert!(answers.len() <= self.awaited, "each request has one answer");
        self.awaited -= answers.len();
        for (voter, answer) in answers {
            match answer {
                Answer::Granted(ballot) => self.ballots.push((voter, ballot)),
                Answer::Superseded(refusal) => {
                    self.superseded.get_or_insert(refusal);
                }
                Answer::Refused | Answer::Silent => {}
            }
        }
    }

    /// Delays the candidate's own promise, which ends its link. The old primary may need that link to commit its last
    /// writes.
    fn await_old_primary(&mut self) -> Action<A> {
        if self.awaited > 0 {
            self.phase = Phase::Opening;
            return Action::Wait(None);
        }
        self.phase = Phase::Sealing;
        Action::Seal
    }

    fn ask_others(&mut self, quorum: &Quorum, own: Ballot, now_ms: u64) -> Action<A> {
        assert_eq!(self.awaited, 0, "the old primary is sealed first");
        assert!(own.synced <= self.term, "a ballot promises the term");
        let named = self.nomination.voters.clone();
        let campaign = Campaign::new(
            self.nomination.authority,
            named,
            own,
            quorum.omitted,
            now_ms,
        );
        self.phase = Phase::Counting(Box::new(campaign));
        self.awaited = self.nomination.from.len();
        Action::Ask(self.nomination.from.clone())
    }

    /// Counts the new ballots. All are added even if fewer suffice: that of a former leader saves the wait for its
    /// lease.
    ///
    /// A voter that knows of a later term does not defeat the candidate, because the candidacy for that term may have
    /// failed. Its refusal is reported only if the other ballots do not suffice.
    fn count(
        &mut self,
        quorum: &Quorum,
        mut campaign: Box<Campaign<A>>,
        now_ms: u64,
    ) -> Result<Action<A>, Defeat> {
        for (voter, ballot) in self.ballots.drain(..) {
            campaign.add(voter, ballot, now_ms);
        }
        // Under a waiver, any further voter may have writes that the others have lost.
        let awaits_all = self.nomination.authority == Authority::Waiver && self.awaited > 0;
        if campaign.is_won() && !awaits_all {
            let ids = campaign.sources().map(|(_, ballot)| ballot.id.clone());
            quorum.set_sources(ids.collect());
            let sources = campaign.sources().map(|(voter, _)| voter.clone()).collect();
            self.phase = Phase::Collecting(campaign);
            return Ok(Action::Collect(sources));
        }
        if self.awaited > 0 {
            self.phase = Phase::Counting(campaign);
            return Ok(Action::Wait(None));
        }
        match self.superseded.take() {
            Some(refusal) => Err(Defeat::Superseded(refusal)),
            None => Err(Defeat::NoMajority(campaign.shortfall())),
        }
    }

    /// Drops the ballots of voters whose records are missing, or that have restarted. If the others do not suffice, the
    /// count continues at once, with the answers that have arrived meanwhile.
    fn confirm(
        &mut self,
        mut campaign: Box<Campaign<A>>,
        runs: &[(InstanceId, u64)],
        now_ms: u64,
    ) -> Action<A> {
        assert!(campaign.is_won(), "only a winner collects");
        let sources: Vec<_> = campaign.sources().cloned().collect();
        for (voter, ballot) in sources {
            if !runs.contains(&(ballot.id, ballot.run)) {
                campaign.remove(&voter);
            }
        }
        let Some(mandate) = campaign.victory() else {
            self.phase = Phase::Counting(campaign);
            return Action::Wait(Some(now_ms));
        };
        let at_ms = campaign.leases_end_ms();
        self.phase = Phase::Won { at_ms, mandate };
        Action::Wait(Some(at_ms))
    }

    fn await_leases(&mut self, mandate: Mandate, at_ms: u64, now_ms: u64) -> Action<A> {
        if now_ms < at_ms {
            self.phase = Phase::Won { at_ms, mandate };
            return Action::Wait(Some(at_ms));
        }
        Action::Lead(mandate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Voter = &'static str;

    const STALE: &str = "STALE term 1.0 is over";

    fn ballot(id: Voter) -> Ballot {
        Ballot {
            id: id.into(),
            is_complete: true,
            has_records: true,
            lease_left_ms: 300,
            ..Ballot::default()
        }
    }

    fn granted(id: Voter) -> Event<Voter> {
        Event::Answers(vec![(id, Answer::Granted(ballot(id)))])
    }

    fn refused(id: Voter, line: &str) -> Event<Voter> {
        Event::Answers(vec![(id, Refusal::parse(line).into())])
    }

    /// Lets `a` seal itself and ask `b` and `c`. Returns its action after these further events.
    fn after(events: Vec<Event<Voter>>) -> Result<Action<Voter>, Defeat> {
        let quorum = Quorum::default();
        let nomination = Nomination {
            epoch: Epoch(1),
            voters: Voters {
                current: ["a", "b", "c"].map(InstanceId::from).into(),
                ..Voters::default()
            },
            first: None,
            from: vec!["b", "c"],
            ballot_timeout_ms: CALL_TIMEOUT_MS_MIN,
            authority: Authority::Appointment,
        };
        let (mut candidacy, mut action) =
            Candidacy::begin(&quorum, &"a".into(), nomination).unwrap();
        let opening = [Event::Answers(Vec::new()), Event::Sealed(ballot("a"))];
        for event in opening.into_iter().chain(events) {
            action = candidacy.step(&quorum, event, 0)?;
        }
        Ok(action)
    }

    #[test]
    fn a_majority_outvotes_a_later_promise_and_waits_for_the_leases() {
        let collected = Event::Collected(vec![("c".into(), 0)]);
        let action = after(vec![refused("b", STALE), granted("c"), collected]);
        assert_eq!(action.unwrap(), Action::Wait(Some(300)));
    }

    #[test]
    fn only_a_stale_refusal_supersedes_the_candidate() {
        let silent = || Event::Answers(vec![("c", Answer::Silent)]);
        let defeat = after(vec![refused("b", STALE), silent()]).unwrap_err();
        assert_eq!(defeat.to_string(), STALE);
        let defeat = after(vec![refused("b", "ERR no space"), silent()]).unwrap_err();
        assert!(matches!(defeat, Defeat::NoMajority(_)), "{defeat}");
    }

    #[test]
    fn a_later_ballot_replaces_that_of_a_restarted_voter() {
        let restarted = Event::Collected(vec![("b".into(), 1)]);
        let action = after(vec![granted("b"), restarted, granted("c")]);
        assert_eq!(action.unwrap(), Action::Collect(vec!["c"]));
    }

    #[test]
    fn the_timeout_of_a_ballot_doubles_up_to_a_bound() {
        let timeouts = [0, 1, 4, 5, u32::MAX].map(|count| ballot_timeout_for(1_000, count));
        assert_eq!(timeouts, [1_000, 2_000, 16_000, 20_000, 20_000]);
    }

    #[test]
    #[should_panic(expected = "an event is the outcome of the last action")]
    fn the_collection_cannot_be_skipped() {
        drop(after(vec![granted("b"), granted("c")]));
    }
}

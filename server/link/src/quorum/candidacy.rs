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
use tandem_proto::status::quorum::{Ballot, Term, Voters};

/// Timeout for the ballot of another instance.
pub const BALLOT_TIMEOUT_MS: u64 = 1_000;

/// The order to promote an instance. `A` is the address of another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nomination<A> {
    /// The epoch to lead.
    pub epoch: u64,
    /// The voters of that epoch.
    pub voters: Voters,
    /// A primary that still runs. It is sealed first, so that its last writes reach a majority.
    pub first: Option<A>,
    /// The other instances to ask.
    pub from: Vec<A>,
}

/// The answer to a request for a ballot. The error is the refusal, or `None` if there was no answer in time.
pub type Answer = Result<Ballot, Option<String>>;

/// The outcome of an [`Action`].
#[derive(Debug)]
pub enum Event<A> {
    /// Follows `Ask` and `Wait`: all answers that have arrived since the last such event, which may be none.
    Answers(Vec<(A, Answer)>),
    /// Follows `Seal`: the candidate's own ballot.
    Sealed(Ballot),
    /// Follows `Collect`: the instance id and the run of each voter whose records are now all here.
    Collected(Vec<(String, u64)>),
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
    /// Become the leader of these voters. This ends the promotion.
    Lead(Voters),
}

/// Reason why a promotion has failed. The text is the complete error reply.
#[derive(Debug, thiserror::Error)]
pub enum Defeat {
    /// The ballots do not suffice.
    #[error("NOREPLICAS {0}")]
    NoMajority(String),
    /// A voter has promised a later term. Holds its reply.
    #[error("{0}")]
    Superseded(String),
}

#[derive(Debug)]
enum Phase<A> {
    /// Waits for the old primary, and then for its own ballot.
    Opening,
    Counting(Box<Campaign<A>>),
    /// Waits for the leases of earlier leaders to end.
    Won {
        at_ms: u64,
    },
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
    /// The voters that the last `Collect` has named.
    sources: Vec<(A, Ballot)>,
    /// The refusal of a voter that has promised a later term.
    superseded: Option<String>,
}

impl<A: Clone + PartialEq> Candidacy<A> {
    /// Begins the promotion of the instance with this id.
    pub fn begin(
        quorum: &Quorum,
        id: &str,
        mut nomination: Nomination<A>,
    ) -> Result<(Self, Action<A>), QuorumError> {
        let term = quorum.next_term(nomination.epoch);
        quorum.check_seal(term, id)?;
        if quorum.omits(Rule::Seal) {
            (nomination.first, nomination.from) = (None, Vec::new());
        }
        let first = Vec::from_iter(nomination.first.clone());
        let candidacy = Self {
            term,
            nomination,
            phase: Phase::Opening,
            awaited: first.len(),
            ballots: Vec::new(),
            sources: Vec::new(),
            superseded: None,
        };
        Ok((candidacy, Action::Ask(first)))
    }

    /// Returns the term that the instance stands for.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns the next action, given the outcome of the last one. `now_ms` is on the clock that leases use.
    pub fn step(
        &mut self,
        quorum: &Quorum,
        event: Event<A>,
        now_ms: u64,
    ) -> Result<Action<A>, Defeat> {
        match event {
            Event::Answers(answers) => {
                self.awaited -= answers.len();
                for (voter, answer) in answers {
                    match answer {
                        Ok(ballot) => self.ballots.push((voter, ballot)),
                        Err(Some(refusal)) if refusal.starts_with("STALE") => {
                            self.superseded.get_or_insert(refusal);
                        }
                        Err(_) => {}
                    }
                }
                self.decide(quorum, now_ms)
            }
            Event::Sealed(own) => {
                let Nomination { voters, from, .. } = &self.nomination;
                let campaign = Campaign::new(quorum, voters.clone(), own, now_ms);
                self.phase = Phase::Counting(Box::new(campaign));
                self.awaited += from.len();
                Ok(Action::Ask(from.clone()))
            }
            Event::Collected(runs) => Ok(Action::Wait(Some(self.confirm(&runs).unwrap_or(now_ms)))),
        }
    }

    fn decide(&mut self, quorum: &Quorum, now_ms: u64) -> Result<Action<A>, Defeat> {
        let campaign = match &mut self.phase {
            Phase::Opening if self.awaited > 0 => return Ok(Action::Wait(None)),
            Phase::Opening => return Ok(Action::Seal),
            Phase::Won { at_ms } if now_ms < *at_ms => return Ok(Action::Wait(Some(*at_ms))),
            Phase::Won { .. } => return Ok(Action::Lead(self.nomination.voters.clone())),
            Phase::Counting(campaign) => campaign,
        };
        // All ballots are added even if fewer suffice: that of a former leader saves the wait for its lease.
        for (voter, ballot) in self.ballots.drain(..) {
            campaign.add(voter, ballot, now_ms);
        }
        if campaign.is_won() {
            self.sources = campaign.sources(quorum).into_iter().cloned().collect();
            Ok(Action::Collect(
                self.sources
                    .iter()
                    .map(|(voter, _)| voter.clone())
                    .collect(),
            ))
        } else if self.awaited > 0 {
            Ok(Action::Wait(None))
        } else {
            Err(self.superseded.take().map_or_else(
                || Defeat::NoMajority(campaign.shortfall()),
                Defeat::Superseded,
            ))
        }
    }

    /// Drops the ballots of voters whose records are missing, or that have restarted. If the others suffice, returns
    /// the end of the leases.
    fn confirm(&mut self, runs: &[(String, u64)]) -> Option<u64> {
        let Phase::Counting(campaign) = &mut self.phase else {
            return None;
        };
        for (voter, ballot) in self.sources.drain(..) {
            if !runs.contains(&(ballot.id, ballot.run)) {
                campaign.remove(&voter);
            }
        }
        let at_ms = campaign.is_won().then(|| campaign.leases_end_ms())?;
        self.phase = Phase::Won { at_ms };
        Some(at_ms)
    }
}

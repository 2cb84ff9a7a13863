//! The proposer: derives the next question, or the result, from the answers so far.

use super::voter::{Answer, Ballot, Question, Version};
use crate::registry::{Nodes, Outcome, Registry};
use std::collections::BTreeSet;

/// Why a proposal was not chosen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NotChosen {
    /// Too few of the nodes answer. Nothing was changed.
    NoMajority { reachable: usize, count: usize },
    /// A proposal with this higher round has intervened. Nothing was changed.
    Preempted(u64),
    /// Some nodes may have accepted it. A later proposal may or may not complete it.
    Unknown,
}

/// The next step of a proposal.
#[derive(Debug)]
pub(super) enum Step {
    /// Ask these nodes, record the answers that arrive in time, and take another step.
    Ask(Question, Nodes),
    /// The proposal has ended.
    Done(Result<(Version, Outcome), NotChosen>),
}

/// One attempt to replace the latest version by a changed one.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Proposal {
    ballot: Ballot,
    /// The latest version that was found; in the accept phase, the proposed one.
    latest: Version,
    /// Whether the nodes that answer replace the others if they are a minority.
    is_forced: bool,
    /// Nodes that were asked for a promise.
    asked: BTreeSet<u64>,
    /// Nodes that have promised; in the accept phase, those that have accepted.
    agreed: BTreeSet<u64>,
    /// Highest round that a node has promised to another proposal.
    preempted: Option<u64>,
    /// Outcome of the change. It is set when the accept phase begins.
    outcome: Option<Outcome>,
}

impl Proposal {
    /// Begins a proposal. `known` is any version that is known to be chosen; it may be outdated.
    pub(crate) fn new(ballot: Ballot, known: &Version) -> Self {
        let mut latest = known.clone();
        // A majority of the former nodes has accepted it, so no proposal will go to them alone.
        latest.registry.former_nodes.clear();
        Self {
            ballot,
            latest,
            is_forced: false,
            asked: BTreeSet::new(),
            agreed: BTreeSet::new(),
            preempted: None,
            outcome: None,
        }
    }

    /// Lets the proposal drop the nodes that do not answer. Changes that only those have accepted are lost.
    pub(crate) fn forced(self, is_forced: bool) -> Self {
        Self { is_forced, ..self }
    }

    /// Records the answer of a node to the question of the last step.
    pub(super) fn record(&mut self, id: u64, answer: Answer) {
        match answer {
            Answer::Promised(accepted) => {
                self.agreed.insert(id);
                if let Some(accepted) = accepted.filter(|one| one.ballot > self.latest.ballot) {
                    self.latest = accepted;
                }
            }
            Answer::Accepted => {
                self.agreed.insert(id);
            }
            Answer::Refused(higher) => self.preempted = self.preempted.max(Some(higher.round)),
        }
    }

    /// Returns the next step, given the answers so far.
    pub(super) fn step(&mut self, change: &impl Fn(&mut Registry) -> Outcome) -> Step {
        if let Some(outcome) = &self.outcome {
            let is_chosen = self.latest.registry.is_decided_by(&self.agreed);
            let chosen = is_chosen.then(|| (self.latest.clone(), outcome.clone()));
            return Step::Done(chosen.ok_or(NotChosen::Unknown));
        }
        // The voters of the changed registry include those of the latest one. Asking them all for a promise
        // refuses a change of the nodes that would leave no majority, before any node has accepted it.
        let mut registry = self.latest.registry.clone();
        let outcome = change(&mut registry);
        let mut unasked = registry.voters();
        unasked.retain(|id, _| !self.asked.contains(id));
        if !unasked.is_empty() {
            self.asked.extend(unasked.keys());
            return Step::Ask(Question::Prepare(self.ballot), unasked);
        }
        if let Some((reachable, count)) = registry.minority(&self.agreed) {
            if let Some(round) = self.preempted {
                return Step::Done(Err(NotChosen::Preempted(round)));
            }
            registry.former_nodes.clear();
            registry.nodes.retain(|id, _| self.agreed.contains(id));
            if !self.is_forced || registry.nodes.is_empty() {
                return Step::Done(Err(NotChosen::NoMajority { reachable, count }));
            }
        }
        let (ballot, voters) = (self.ballot, registry.voters());
        self.latest = Version { ballot, registry };
        self.asked.clear();
        self.agreed.clear();
        self.preempted = None;
        self.outcome = Some(outcome);
        Step::Ask(Question::Accept(self.latest.clone()), voters)
    }
}

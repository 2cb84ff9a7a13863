//! How the nodes agree on the registry: any of them can change it, as long as a majority answers.
//!
//! This is `CASPaxos` (D. Rystsov, "`CASPaxos`: Replicated State Machines without logs", 2018): Paxos for a single value
//! that each change replaces. There is no log, and no leader.
//!
//! ```text
//! reserve a ballot ─▶ prepare ─ majority ─▶ change the latest value ─▶ accept ─ majority ─▶ chosen
//! ```
//!
//! The nodes are part of the value. As in the joint consensus of Raft, a change of them needs the majorities of the
//! former and of the new ones until it is chosen itself.

mod storage;

pub(crate) use storage::Storage;

use crate::registry::{HubNode, Outcome, Registry};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Order of proposals.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Ballot {
    round: u64,
    /// Id of the node that proposes.
    node: u64,
}

/// A registry with the ballot that it was proposed under.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) ballot: Ballot,
    pub(crate) registry: Registry,
}

/// Question of a node that proposes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Question {
    /// Promise to accept nothing below this ballot.
    Prepare(Ballot),
    /// Accept this version.
    Accept(Version),
}

/// Answer of a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// It promises, and has accepted this version last.
    Promised(Option<Version>),
    /// It has accepted.
    Accepted,
    /// It has promised a higher ballot.
    Refused(Ballot),
}

/// The promises of a node. They are on disk before the node answers.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Acceptor {
    promised: Ballot,
    accepted: Option<Version>,
}

impl Acceptor {
    /// Answers a question.
    pub(crate) fn answer(&mut self, question: Question) -> Answer {
        match question {
            Question::Prepare(ballot) if ballot >= self.promised => {
                self.promised = ballot;
                Answer::Promised(self.accepted.clone())
            }
            Question::Accept(version) if version.ballot >= self.promised => {
                self.promised = version.ballot;
                self.accepted = Some(version);
                Answer::Accepted
            }
            Question::Prepare(_) | Question::Accept(_) => Answer::Refused(self.promised),
        }
    }

    /// Reserves a ballot for a proposal of this node. No other proposal has the same one.
    fn reserve(&mut self, node: u64, above: u64) -> Ballot {
        let round = self.promised.round.max(above) + 1;
        self.promised = Ballot { round, node };
        self.promised
    }
}

/// The way to all nodes, the own one included.
pub(crate) trait Voters: Sync {
    /// Reserves a ballot above a round.
    fn reserve(&self, above: u64) -> std::io::Result<Ballot>;

    /// Asks a node. `None` if it does not answer.
    fn ask(
        &self,
        id: u64,
        node: &HubNode,
        question: Question,
    ) -> impl Future<Output = Option<Answer>> + Send;
}

/// Why a proposal was not chosen.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotChosen {
    /// Too few nodes answer. Nothing was changed.
    #[error("only {0} hub nodes answer")]
    NoMajority(usize),
    /// Another proposal with this round came in between. Nothing was changed.
    #[error("another change was made at the same time")]
    Outpaced(u64),
    /// Only some nodes may have accepted it. A later proposal completes it, or not.
    #[error("too few hub nodes have confirmed the change; see INFO for whether it was made")]
    Unknown,
    /// The own file failed.
    #[error("failed to write the registry: {0}")]
    Write(#[from] std::io::Error),
}

/// Replaces the latest version by a changed one. `known` is the latest that this node knows to be chosen, and
/// `above` the round of a proposal that has outpaced this one. The outcome is that of `change`.
pub(crate) async fn propose(
    voters: &impl Voters,
    known: &Version,
    above: u64,
    change: impl FnOnce(&mut Registry) -> Outcome + Send,
) -> Result<(Version, Outcome), NotChosen> {
    let ballot = voters.reserve(above)?;
    let latest = prepare(voters, known, ballot).await?;
    let mut registry = latest.registry.clone();
    if latest.ballot == known.ballot {
        // The former nodes know that it was chosen: no proposal will go to them alone.
        registry.former_nodes.clear();
    }
    let outcome = change(&mut registry);
    let next = Version { ballot, registry };
    let all: BTreeMap<u64, HubNode> = latest
        .registry
        .voters()
        .chain(next.registry.voters())
        .map(|(id, node)| (id, node.clone()))
        .collect();
    let questions = all.iter();
    let questions =
        questions.map(|(id, node)| voters.ask(*id, node, Question::Accept(next.clone())));
    let answers = all.keys().copied().zip(join_all(questions).await);
    let accepted = answers.filter(|(_, answer)| matches!(answer, Some(Answer::Accepted)));
    let accepted: BTreeSet<u64> = accepted.map(|(id, _)| id).collect();
    let is_chosen =
        latest.registry.is_decided_by(&accepted) && next.registry.is_decided_by(&accepted);
    is_chosen
        .then_some((next, outcome))
        .ok_or(NotChosen::Unknown)
}

/// Gets the promises of all who decide about the next version, and returns the latest one that any of them has
/// accepted. That one may name other nodes, which are then asked as well.
async fn prepare(
    voters: &impl Voters,
    known: &Version,
    ballot: Ballot,
) -> Result<Version, NotChosen> {
    let mut latest = known.clone();
    let (mut asked, mut promised) = (BTreeSet::new(), BTreeSet::new());
    let (mut answering, mut outpaced) = (0, None);
    loop {
        let all = known.registry.voters().chain(latest.registry.voters());
        let new: BTreeMap<u64, HubNode> = all
            .filter(|(id, _)| !asked.contains(id))
            .map(|(id, node)| (id, node.clone()))
            .collect();
        if new.is_empty() {
            break;
        }
        let questions = new.iter();
        let questions =
            questions.map(|(id, node)| voters.ask(*id, node, Question::Prepare(ballot)));
        let answers = join_all(questions).await;
        for (id, answer) in new.keys().copied().zip(answers) {
            asked.insert(id);
            answering += usize::from(answer.is_some());
            match answer {
                Some(Answer::Promised(accepted)) => {
                    promised.insert(id);
                    if let Some(accepted) = accepted.filter(|one| one.ballot > latest.ballot) {
                        latest = accepted;
                    }
                }
                Some(Answer::Refused(higher)) => outpaced = outpaced.max(Some(higher.round)),
                Some(Answer::Accepted) | None => {}
            }
        }
    }
    if known.registry.is_decided_by(&promised) && latest.registry.is_decided_by(&promised) {
        return Ok(latest);
    }
    Err(outpaced.map_or(NotChosen::NoMajority(answering), NotChosen::Outpaced))
}

#[cfg(test)]
mod tests;

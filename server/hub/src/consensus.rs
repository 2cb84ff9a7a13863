//! Consensus on the registry: any node can change it, provided that a majority answers.
//!
//! This is `CASPaxos` (D. Rystsov, "`CASPaxos`: Replicated State Machines without logs", 2018): Paxos for a single
//! value that each change replaces. There is no log and no leader.
//!
//! ```text
//! reserve a ballot ─▶ prepare ─ majority ─▶ change the latest value ─▶ accept ─ majority ─▶ chosen
//! ```
//!
//! The set of nodes is part of the value. As in the joint consensus of Raft, a change of that set needs majorities of
//! both the former and the new nodes until it is chosen.
//!
//! `voter` and `proposal` are the two sides of the protocol. They do no I/O, so that `model` can check all their
//! interleavings.

#[cfg(test)]
mod model;
mod proposal;
mod storage;
mod voter;

pub(crate) use proposal::{NotChosen, Proposal};
pub(crate) use storage::Storage;
pub(crate) use voter::{Answer, Ballot, Question, Version};

use crate::registry::{HubNode, Outcome, Registry};
use futures::future::join_all;
use proposal::Step;

/// Transport to all nodes, including the local one.
pub(crate) trait Voters: Sync {
    /// Asks a node. `None` if it does not answer.
    fn ask(
        &self,
        id: u64,
        node: &HubNode,
        question: Question,
    ) -> impl Future<Output = Option<Answer>> + Send;
}

/// Runs a proposal to its end. The outcome is that of `change`, which may be called several times.
pub(crate) async fn propose(
    voters: &impl Voters,
    mut proposal: Proposal,
    change: impl Fn(&mut Registry) -> Outcome + Send + Sync,
) -> Result<(Version, Outcome), NotChosen> {
    loop {
        let (question, nodes) = match proposal.step(&change) {
            Step::Ask(question, nodes) => (question, nodes),
            Step::Done(result) => return result,
        };
        let asked = nodes.iter();
        let asked = asked.map(|(id, node)| voters.ask(*id, node, question.clone()));
        for (id, answer) in nodes.keys().zip(join_all(asked).await) {
            if let Some(answer) = answer {
                proposal.record(*id, answer);
            }
        }
    }
}

#[cfg(test)]
mod tests;

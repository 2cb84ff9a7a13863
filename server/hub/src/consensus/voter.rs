//! The voter: the messages of the protocol, and the state that a node keeps on disk.

use crate::registry::Registry;
use serde::{Deserialize, Serialize};

/// A number that orders proposals.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(crate) struct Ballot {
    pub(crate) round: u64,
    /// Id of the node that proposes.
    pub(super) node: u64,
}

/// A registry with the ballot that it was proposed under.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) ballot: Ballot,
    pub(crate) registry: Registry,
}

impl Version {
    /// Whether no later version was chosen, given the ballot that each answering node has accepted last. This is a
    /// read that writes nothing: a later version would have been accepted by at least one node of any majority.
    pub(crate) fn is_latest(&self, accepted: impl IntoIterator<Item = (u64, Ballot)>) -> bool {
        let accepted = accepted.into_iter();
        let agreeing = accepted.filter(|(_, ballot)| *ballot <= self.ballot);
        self.registry
            .is_decided_by(&agreeing.map(|(id, _)| id).collect())
    }
}

/// A request of a proposer.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Question {
    /// Promise to accept nothing below this ballot.
    Prepare(Ballot),
    /// Accept this version.
    Accept(Version),
}

/// The reply of a voter.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// It promises, and has accepted this version last.
    Promised(Option<Version>),
    /// It has accepted.
    Accepted,
    /// It has promised a higher ballot.
    Refused(Ballot),
}

/// The promises of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Acceptor {
    pub(super) promised: Ballot,
    pub(super) accepted: Option<Version>,
}

/// The state of a node. It is on disk before the node answers.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Voter {
    /// Random id. A node that has lost its disk has forgotten its promises, so it is another node.
    pub(super) node: u64,
    pub(super) acceptor: Acceptor,
    /// The latest version that is known to be chosen.
    pub(super) chosen: Option<Version>,
}

impl Voter {
    /// Creates a node that has promised nothing.
    pub(super) fn new(node: u64) -> Self {
        Self {
            node,
            acceptor: Acceptor::default(),
            chosen: None,
        }
    }

    /// Answers a question for the node `to`; `None` if this is another node.
    pub(super) fn answer(&mut self, to: u64, question: Question) -> Option<Answer> {
        if to != self.node {
            return None;
        }
        let acceptor = &mut self.acceptor;
        Some(match question {
            Question::Prepare(ballot) if ballot >= acceptor.promised => {
                acceptor.promised = ballot;
                Answer::Promised(acceptor.accepted.clone())
            }
            Question::Accept(version) if version.ballot >= acceptor.promised => {
                acceptor.promised = version.ballot;
                acceptor.accepted = Some(version);
                Answer::Accepted
            }
            Question::Prepare(_) | Question::Accept(_) => Answer::Refused(acceptor.promised),
        })
    }

    /// Reserves a ballot above a round for a proposal of this node. No other proposal has the same one.
    pub(super) fn reserve(&mut self, above: u64) -> Ballot {
        let promised = &mut self.acceptor.promised;
        *promised = Ballot {
            round: promised.round.max(above) + 1,
            node: self.node,
        };
        *promised
    }

    /// Records a chosen version, unless a later one is known.
    pub(super) fn learn(&mut self, version: Version) {
        if self
            .chosen
            .as_ref()
            .is_none_or(|known| known.ballot < version.ballot)
        {
            self.chosen = Some(version);
        }
    }
}

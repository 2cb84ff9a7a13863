//! The one message of elections. A call and its reply each carry a notice.

use crate::session::hearing::{Ailment, Stage};
use crate::session::milestone::Milestone;
use serde::{Deserialize, Serialize};
use tandem_proto::status::quorum::{Ballot, CharterStamp, Election, Term};
use tandem_proto::{Epoch, InstanceId};

/// The part that an instance plays.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Activity {
    /// It has no link to a leader.
    #[default]
    Idle,
    /// It has a link to the leader of its promised term.
    Following(Stage),
    /// It takes part in a promotion.
    Standing,
    Leading(Term),
}

/// The readiness of an instance to become the leader, in ascending order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Readiness {
    /// Its process is about to end.
    Leaving,
    #[default]
    Unable,
    /// It stands if no other voter does.
    Reluctant,
    Ready,
}

/// The part of a notice whose changes are sent to the group at once.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Stance {
    /// The ballot that the sender would cast, with its charter.
    pub(super) ballot: Ballot,
    pub(super) promised: Term,
    pub(super) promised_to: InstanceId,
    /// Highest epoch that it has seen or promised.
    pub(super) epoch: Epoch,
    pub(super) activity: Activity,
    pub(super) ailment: Option<Ailment>,
    pub(super) readiness: Readiness,
    /// The leader or candidate that it hears, which may be itself. It would vote for no other.
    pub(super) backs: Option<InstanceId>,
    /// The voter that a leader asks to stand.
    pub(super) successor: Option<InstanceId>,
    /// The time that its own recent stalls add to the timeouts of the group.
    pub(super) grace_ms: u64,
    pub(super) elections: Vec<Election>,
}

impl Stance {
    pub(super) fn stamp(&self) -> CharterStamp {
        CharterStamp::of(self.ballot.charter.as_deref())
    }

    pub(super) fn leads(&self) -> Option<Term> {
        match self.activity {
            Activity::Leading(term) => Some(term),
            _ => None,
        }
    }

    pub(super) fn leads_or_stands(&self) -> bool {
        matches!(self.activity, Activity::Leading(_) | Activity::Standing)
    }
}

/// The last leader that the sender itself has seen serving.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sighting {
    pub(super) term: Term,
    pub(super) leader: InstanceId,
    pub(super) ago_ms: u64,
}

/// The state of an instance, as it tells it to another one of its group. It promises nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notice {
    /// Instance id of the sender.
    pub id: InstanceId,
    /// Orders the notices of one process.
    pub(super) serial: u64,
    pub(super) stance: Stance,
    /// Number of records in all its databases.
    pub(super) records: u64,
    /// Whether a write holds the lock of a database, and so delays its votes.
    pub(super) is_busy: bool,
    pub(super) sighting: Option<Sighting>,
    /// The state that the sender has stored.
    pub(super) milestone: Milestone,
    /// The states that the recipient is known to have stored.
    pub(super) testimony: Vec<Milestone>,
}

/// The outcome of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The instance has answered.
    Notice(Box<Notice>),
    /// Its address refuses connections, or belongs to another instance.
    Refused,
    /// The call has failed in any other way.
    Silent,
}

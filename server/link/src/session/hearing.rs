//! The values that the links of a group and the elector leave for each other.

use super::milestone::Milestone;
use serde::{Deserialize, Serialize};
use tandem_lock::{Mutex, order};
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{ELECTORS_MAX, Term};

/// Reason why an instance cannot serve as the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Ailment {
    /// It leads, and has lost its majority.
    Isolated,
    /// Its workers hang.
    Workers,
    /// Its disk has failed or hangs, so it cannot vote either.
    Disk,
}

impl Ailment {
    /// Returns the number for a `Pong` that is marked [`AILING`](crate::message::AILING).
    pub(crate) fn encode(ailment: Option<Self>) -> u64 {
        match ailment {
            None => 0,
            Some(Self::Isolated) => 1,
            Some(Self::Workers) => 2,
            Some(Self::Disk) => 3,
        }
    }

    pub(crate) fn decode(number: u64) -> Option<Self> {
        match number {
            0 => None,
            1 => Some(Self::Isolated),
            2 => Some(Self::Workers),
            _ => Some(Self::Disk),
        }
    }
}

/// The progress of a replica on the link to its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Stage {
    /// It is catching up, or has no seat.
    Filling,
    /// The leader refuses one of its databases, so it will not catch up.
    Refused,
    /// It has voted.
    Voting,
}

/// The link of a replica to its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaderLink {
    pub(crate) term: Term,
    pub(crate) stage: Stage,
    /// When anything last arrived.
    pub(crate) heard_ms: u64,
    /// The leader's last report about itself.
    pub(crate) ailment: Option<Ailment>,
}

/// Identifies a link. Its session may outlive the start of the next one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LinkNumber(u64);

#[derive(Debug, Default)]
struct State {
    number: LinkNumber,
    link: Option<LeaderLink>,
    own_ailment: Option<Ailment>,
    records: u64,
    milestones: Vec<(InstanceId, Milestone)>,
}

/// The signs of life that a replica gets from its leader, and the ailment that a leader reports with its beacons.
#[derive(Debug, Default)]
pub struct Hearing(Mutex<State, order::Innermost>);

impl Hearing {
    /// Notes that bytes have arrived from the primary, which may be a part of a long frame.
    pub fn note_bytes(&self, now_ms: u64) {
        if let Some(link) = &mut self.0.lock().link {
            link.heard_ms = link.heard_ms.max(now_ms);
        }
    }

    pub(crate) fn open(&self, term: Term, now_ms: u64) -> LinkNumber {
        let mut state = self.0.lock();
        state.number.0 += 1;
        state.link = Some(LeaderLink {
            term,
            stage: Stage::Filling,
            heard_ms: now_ms,
            ailment: None,
        });
        state.number
    }

    pub(crate) fn note_message(&self, number: LinkNumber, stage: Stage, now_ms: u64) {
        let mut state = self.0.lock();
        if state.number == number
            && let Some(link) = &mut state.link
        {
            link.stage = stage;
            link.heard_ms = link.heard_ms.max(now_ms);
        }
    }

    pub(crate) fn note_leader_ailment(&self, ailment: Option<Ailment>) {
        if let Some(link) = &mut self.0.lock().link {
            link.ailment = ailment;
        }
    }

    pub(crate) fn close(&self, number: LinkNumber) {
        let mut state = self.0.lock();
        if state.number == number {
            state.link = None;
        }
    }

    pub(crate) fn link(&self) -> Option<LeaderLink> {
        self.0.lock().link
    }

    pub(crate) fn set_own_ailment(&self, ailment: Option<Ailment>) {
        self.0.lock().own_ailment = ailment;
    }

    pub(crate) fn own_ailment(&self) -> Option<Ailment> {
        self.0.lock().own_ailment
    }

    /// Keeps the number of local records if it could be read, and returns the last such reading.
    pub(crate) fn last_records(&self, reading: Option<u64>) -> u64 {
        let mut state = self.0.lock();
        state.records = reading.unwrap_or(state.records);
        state.records
    }

    /// Notes what the other end of a link held when that ended.
    pub(crate) fn leave_milestone(&self, id: InstanceId, milestone: Milestone) {
        let mut state = self.0.lock();
        if state.milestones.len() >= ELECTORS_MAX {
            state.milestones.remove(0);
        }
        state.milestones.push((id, milestone));
    }

    pub(crate) fn take_milestones(&self) -> Vec<(InstanceId, Milestone)> {
        std::mem::take(&mut self.0.lock().milestones)
    }
}

//! The last notice of each other instance of the group, and the schedule of the calls to it.

use super::facts::{Facts, TICK_MS};
use super::notice::{Notice, Stance};
use crate::quorum::call_timeout_for;
use crate::run::is_same_process;
use std::collections::BTreeMap;
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{ELECTORS_MAX, Term};

/// Interval between two calls in a healthy group. They keep the milestones current.
const ROUTINE_MS: u64 = 5_000;
const PEERS_MAX: usize = 4 * ELECTORS_MAX;

/// The outcome of the last call that has ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Contact {
    #[default]
    Unknown,
    Answered,
    Refused,
    Silent,
}

#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) notice: Option<Notice>,
    /// When that notice arrived, in a call or in a reply.
    pub(super) received_ms: u64,
    pub(super) contact: Contact,
    /// When the call with that outcome began. Unlike an arrival, this proves that the news is no older.
    pub(super) asked_ms: u64,
    /// When the call in progress began.
    calling_ms: Option<u64>,
    /// Whether a call has begun since the last change of the own stance.
    is_told: bool,
}

impl Peer {
    pub(super) fn stance(&self) -> Option<&Stance> {
        self.notice.as_ref().map(|it| &it.stance)
    }

    pub(super) fn has_failed(&self) -> bool {
        matches!(self.contact, Contact::Refused | Contact::Silent)
    }

    /// Returns the notice if it has arrived within this time, and the process has not ended since.
    pub(super) fn heard_within(&self, facts: &Facts, limit_ms: u64) -> Option<&Notice> {
        let has_ended = self.contact == Contact::Refused && self.asked_ms >= self.received_ms;
        if has_ended || facts.now.since(self.received_ms) >= limit_ms {
            return None;
        }
        self.notice.as_ref()
    }

    /// Returns the notice if the instance has answered a recent call, so that a request for its ballot would reach it.
    pub(super) fn confirmed(&self, facts: &Facts) -> Option<&Notice> {
        let is_recent = facts.now.since(self.asked_ms) <= call_timeout_ms(facts);
        if self.contact != Contact::Answered || !is_recent {
            return None;
        }
        self.notice.as_ref()
    }
}

pub(super) fn call_timeout_ms(facts: &Facts) -> u64 {
    call_timeout_for(facts.timeout_ms())
}

#[derive(Debug, Default)]
pub(super) struct Peers(BTreeMap<InstanceId, Peer>);

impl Peers {
    pub(super) fn get(&self, id: &InstanceId) -> Option<&Peer> {
        self.0.get(id)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Peer> {
        self.0.values()
    }

    /// Returns the last notices, however old.
    pub(super) fn notices(&self) -> impl Iterator<Item = &Notice> {
        self.all().filter_map(|it| it.notice.as_ref())
    }

    /// Adds the instances of the group, and forgets other ones once they have stopped calling.
    pub(super) fn enrol(&mut self, facts: &Facts) {
        let mut ids = facts.others.clone();
        if let Some(charter) = facts.charter().filter(|it| it.is_in_force()) {
            ids.extend(charter.voters.ids());
        }
        if let Some(office) = &facts.office {
            ids.extend_from_slice(&office.unaware);
        }
        self.0.retain(|id, peer| {
            ids.contains(id) || peer.heard_within(facts, call_timeout_ms(facts)).is_some()
        });
        for id in ids.into_iter().filter(|id| id != facts.id()) {
            self.0.entry(id).or_default();
        }
    }

    /// Keeps a notice, unless a later one has overtaken it. Returns it if it was kept.
    pub(super) fn receive(&mut self, facts: &Facts, notice: Notice) -> Option<&Notice> {
        let has_room = self.0.len() < PEERS_MAX || self.0.contains_key(&notice.id);
        if !has_room || notice.id == *facts.id() {
            return None;
        }
        let peer = self.0.entry(notice.id.clone()).or_default();
        let run = notice.stance.ballot.run;
        let last = peer.notice.as_ref();
        match last.filter(|it| is_same_process(it.stance.ballot.run, run)) {
            Some(last) if last.serial >= notice.serial => return None,
            Some(_) => {}
            None => {
                peer.contact = Contact::Unknown;
                peer.is_told = false;
            }
        }
        peer.received_ms = facts.now.uptime_ms;
        peer.notice = Some(notice);
        peer.notice.as_ref()
    }

    /// Notes the outcome of a call, and returns when it began.
    pub(super) fn end_call(&mut self, id: &InstanceId, contact: Contact) -> Option<u64> {
        let peer = self.0.get_mut(id)?;
        peer.asked_ms = peer.calling_ms.take()?;
        if peer.contact != contact {
            tracing::debug!(instance = %id, ?contact, "the contact with an instance has changed");
        }
        peer.contact = contact;
        Some(peer.asked_ms)
    }

    /// Makes a call to each instance due.
    pub(super) fn announce(&mut self) {
        for peer in self.0.values_mut() {
            peer.is_told = false;
        }
    }

    /// Begins the calls that are due. `canvass_ms` is the time since which the instance has missed its leader or majority.
    pub(super) fn begin_calls(
        &mut self,
        facts: &Facts,
        canvass_ms: Option<u64>,
    ) -> Vec<InstanceId> {
        let mut due = Vec::new();
        if !facts.has_promised() && facts.charter().is_none() {
            return due;
        }
        for (id, peer) in &mut self.0 {
            let period_ms = match canvass_ms {
                Some(since_ms) if facts.now.since(since_ms) < call_timeout_ms(facts) => TICK_MS,
                Some(_) => facts.suspicion_ms(),
                None if is_missed(facts, id, peer) => 2 * facts.suspicion_ms(),
                None if facts.has_promised() => ROUTINE_MS,
                None => u64::MAX,
            };
            let is_due = !peer.is_told || facts.now.since(peer.asked_ms) >= period_ms;
            if is_due && peer.calling_ms.is_none() {
                peer.is_told = true;
                peer.calling_ms = Some(facts.now.uptime_ms);
                due.push(id.clone());
            }
        }
        due
    }
}

/// Whether this instance leads, and waits for the other one to store its charter or to follow.
fn is_missed(facts: &Facts, id: &InstanceId, peer: &Peer) -> bool {
    let Some(office) = &facts.office else {
        return false;
    };
    let promised = peer.stance().map_or_else(Term::default, |it| it.promised);
    let is_astray = promised != office.term && !peer.has_failed();
    office.unaware.contains(id)
        || facts.binding_charter().is_some_and(|charter| {
            is_astray || (charter.voters.contains(id) && !office.in_sync.contains(id))
        })
}

//! Decides whether an instance that does not lead still has a leader, or a candidate to wait for.

use super::facts::Facts;
use super::health::isolation_ms;
use super::notice::Notice;
use super::peers::{Contact, Peer, Peers};
use crate::session::hearing::{Ailment, Stage};
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{ElectionCause, Term};

/// The opinion of one instance. An election needs a majority that has lost its leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Opinion {
    /// It hears this leader or candidate, or has not waited long enough.
    Backs(InstanceId),
    Lost(ElectionCause),
}

pub(super) fn cause_of(ailment: Ailment) -> ElectionCause {
    match ailment {
        Ailment::Isolated => ElectionCause::Isolated,
        Ailment::Workers | Ailment::Disk => ElectionCause::Unfit,
    }
}

/// Whether the link to the leader is down or has missed several beacons.
pub(super) fn is_link_quiet(facts: &Facts) -> bool {
    facts
        .link
        .is_none_or(|it| facts.now.since(it.heard_ms) >= facts.suspicion_ms())
}

#[derive(Debug, Default)]
pub(super) struct Watch {
    promised: Option<Term>,
    /// When the link was last heard, or the promise was made, or the process began.
    pub(super) heard_ms: u64,
    /// Start of the silence, without the stalls of this process.
    silent_ms: u64,
    /// Since when the leader has reported that it is isolated.
    isolated_ms: Option<u64>,
    /// Whether this process had caught up on its last link.
    pub(super) was_voting: bool,
}

impl Watch {
    /// Takes a stall of this process out of the silence.
    pub(super) fn excuse(&mut self, stall_ms: u64) {
        self.silent_ms += stall_ms;
        self.isolated_ms = None;
    }

    /// `patience_ms` is the election timeout with its grace period.
    pub(super) fn judge(&mut self, facts: &Facts, peers: &Peers, patience_ms: u64) -> Opinion {
        let now = facts.now;
        if self.promised.replace(facts.promised) != Some(facts.promised) {
            self.heard_ms = now.uptime_ms;
        }
        if let Some(link) = facts.link {
            self.heard_ms = self.heard_ms.max(link.heard_ms);
            self.was_voting = link.stage == Stage::Voting;
        }
        self.silent_ms = self.silent_ms.max(self.heard_ms);

        let expected = expected_leader(facts, peers);
        let loss = self.loss_of(facts, expected, peers.get(expected), patience_ms);
        let Some(cause) = loss else {
            return Opinion::Backs(expected.clone());
        };
        match rival(facts, peers, patience_ms) {
            Some(notice) => Opinion::Backs(notice.id.clone()),
            None => Opinion::Lost(cause),
        }
    }

    fn loss_of(
        &mut self,
        facts: &Facts,
        id: &InstanceId,
        peer: Option<&Peer>,
        patience_ms: u64,
    ) -> Option<ElectionCause> {
        let now = facts.now;
        let isolated_ms = self.isolated_ms.take();
        if id == facts.id() {
            return Some(ElectionCause::Resigned);
        }

        // Only a call that began after the last sign of life can show that the leader is gone.
        if let Some(peer) = peer
            && peer.asked_ms >= self.heard_ms
            && is_link_quiet(facts)
        {
            if peer.contact == Contact::Refused {
                return Some(ElectionCause::Crashed);
            }
            if peer
                .confirmed(facts)
                .is_some_and(|it| !it.stance.leads_or_stands())
            {
                return Some(ElectionCause::Resigned);
            }
        }

        let mut ailment = None;
        if let Some(link) = facts.link
            && now.since(link.heard_ms) < patience_ms
        {
            ailment = link.ailment;
        }
        if let Some(peer) = peer
            && let Some(notice) = peer.heard_within(facts, patience_ms)
            && notice.stance.leads_or_stands()
        {
            self.silent_ms = self.silent_ms.max(peer.received_ms);
            ailment = ailment.or(notice.stance.ailment);
        }

        // When a partition heals, this report is the first to arrive. The leader gets a moment to notice its voters.
        if ailment == Some(Ailment::Isolated) {
            let since_ms = isolated_ms.unwrap_or(now.uptime_ms);
            self.isolated_ms = Some(since_ms);
            if now.since(since_ms) < patience_ms - isolation_ms(patience_ms) {
                return None;
            }
        }
        let is_silent = now.since(self.silent_ms) >= patience_ms;
        ailment
            .map(cause_of)
            .or(is_silent.then_some(ElectionCause::Silent))
    }
}

/// Returns the instance that has this one's promise, or the candidate for which that one has stepped down.
fn expected_leader<'a>(facts: &'a Facts, peers: &'a Peers) -> &'a InstanceId {
    match peers.get(&facts.promised_to).and_then(Peer::stance) {
        Some(stance) if stance.promised > facts.promised => &stance.promised_to,
        _ => &facts.promised_to,
    }
}

/// Returns the latest healthy leader or candidate that has sent a notice. A leader counts even if this instance has
/// promised a later term, because that leader then stands again.
pub(super) fn rival<'p>(facts: &Facts, peers: &'p Peers, patience_ms: u64) -> Option<&'p Notice> {
    let heard = peers
        .all()
        .filter_map(|it| it.heard_within(facts, patience_ms));
    heard
        .filter(|it| it.stance.leads_or_stands() && it.stance.ailment.is_none())
        .filter(|it| it.stance.ballot.synced >= facts.ballot.synced)
        .max_by_key(|it| it.stance.promised)
}

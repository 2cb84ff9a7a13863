//! The record of the last elections. The winner writes each entry, and notices spread it.

use super::facts::Facts;
use super::health::isolation_ms;
use super::notice::Sighting;
use crate::session::hearing::{Ailment, Stage};
use tandem_proto::status::quorum::{ELECTIONS_MAX, Election, ElectionCause, Term};
use tandem_proto::{Epoch, InstanceId};

/// A moment at which a leader served. The latest is the greatest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Service {
    term: Term,
    at_ms: Option<u64>,
    leader: InstanceId,
}

#[derive(Debug, Default)]
pub(super) struct Chronicle {
    /// Oldest first.
    pub(super) elections: Vec<Election>,
    /// The last service that this process has seen. Only that is passed on, so that delays do not add up.
    seen: Option<Service>,
    /// The last service that it knows from others, or from its files.
    reported: Option<Service>,
    /// Whether the leader in `seen` has reported an ailment since.
    is_interrupted: bool,
    /// The first reason for which this instance lost that leader. Failed candidacies do not change it.
    loss: Option<ElectionCause>,
    /// The epoch for which the elector has last stood, and why.
    motive: Option<(Epoch, ElectionCause)>,
    /// The last term in which this process has accepted writes.
    opened: Term,
}

impl Chronicle {
    pub(super) fn new(facts: &Facts, elections: &[Election]) -> Self {
        let mut chronicle = Self::default();
        chronicle.merge(elections);
        if let Some(charter) = facts.binding_charter()
            && elections.is_empty()
        {
            chronicle.report(charter.stamp.term, &charter.leader, None);
        }
        chronicle
    }

    pub(super) fn merge(&mut self, elections: &[Election]) {
        for election in elections {
            if let Err(at) = self
                .elections
                .binary_search_by_key(&election.term, |it| it.term)
            {
                self.elections.insert(at, election.clone());
                self.report(election.term, &election.to, None);
            }
            if self.elections.len() > ELECTIONS_MAX {
                self.elections.remove(0);
            }
        }
    }

    fn report(&mut self, term: Term, leader: &InstanceId, at_ms: Option<u64>) {
        let leader = leader.clone();
        let service = Service {
            term,
            at_ms,
            leader,
        };
        self.reported = self.reported.take().max(Some(service));
    }

    /// Notes the sighting in the reply to a call that began at `asked_ms`.
    pub(super) fn note_sighting(&mut self, facts: &Facts, sighting: &Sighting, asked_ms: u64) {
        // The voters of a winner see it before it has recorded its predecessor.
        if facts
            .office
            .as_ref()
            .is_none_or(|it| sighting.term < it.term)
        {
            let at_ms = asked_ms.checked_sub(sighting.ago_ms);
            self.report(sighting.term, &sighting.leader, at_ms);
        }
    }

    pub(super) fn sighting(&self, facts: &Facts) -> Option<Sighting> {
        let seen = self.seen.as_ref()?;
        Some(Sighting {
            term: seen.term,
            leader: seen.leader.clone(),
            ago_ms: facts.now.since(seen.at_ms?),
        })
    }

    fn latest(&self) -> Option<&Service> {
        self.seen.as_ref().max(self.reported.as_ref())
    }

    pub(super) fn leader(&self) -> Option<&InstanceId> {
        self.latest().map(|it| &it.leader)
    }

    pub(super) fn note_loss(&mut self, cause: ElectionCause) {
        self.loss.get_or_insert(cause);
    }

    pub(super) fn note_candidacy(&mut self, epoch: Epoch, cause: ElectionCause) {
        self.motive = Some((epoch, self.loss.unwrap_or(cause)));
    }

    /// Notes who serves. `own` is the ailment of this instance.
    pub(super) fn observe(&mut self, facts: &Facts, own: Option<Ailment>, patience_ms: u64) {
        if let Some(office) = facts.office.as_ref().filter(|it| it.is_open) {
            if self.opened != office.term {
                self.opened = office.term;
                self.record(facts, office.term);
            }
            match own {
                None | Some(Ailment::Isolated) => {
                    self.see(office.term, facts.id(), office.majority_ms);
                }
                Some(ailment) => self.interrupt(ailment, patience_ms),
            }
        } else if let Some(link) = facts.link.filter(|it| it.stage == Stage::Voting) {
            match link.ailment {
                None => self.see(link.term, &facts.promised_to, link.heard_ms),
                Some(ailment) => self.interrupt(ailment, patience_ms),
            }
        }
    }

    fn see(&mut self, term: Term, leader: &InstanceId, at_ms: u64) {
        let service = Some(Service {
            term,
            at_ms: Some(at_ms),
            leader: leader.clone(),
        });
        if service > self.seen {
            self.seen = service;
            self.is_interrupted = false;
            self.loss = None;
        }
    }

    /// Dates the last service back by the time that the leader took to notice its ailment.
    fn interrupt(&mut self, ailment: Ailment, patience_ms: u64) {
        let unnoticed_ms = match ailment {
            Ailment::Isolated => isolation_ms(patience_ms),
            Ailment::Workers => patience_ms,
            Ailment::Disk => 0,
        };
        if !self.is_interrupted
            && let Some(seen) = &mut self.seen
        {
            seen.at_ms = seen.at_ms.map(|it| it.saturating_sub(unnoticed_ms));
            self.reported.take_if(|it| it.term == seen.term);
        }
        self.is_interrupted = true;
    }

    fn record(&mut self, facts: &Facts, term: Term) {
        let motive = self.motive.take().filter(|(epoch, _)| *epoch == term.epoch);
        if facts.binding_charter().is_none() {
            return;
        }
        // The operator waits for the record, so it is written even if the predecessor is unknown.
        let before = self.latest();
        if before.is_some_and(|it| it.term >= term) {
            return;
        }
        let now = facts.now;
        let outage_ms = before.and_then(|it| it.at_ms).map(|it| now.since(it));
        let election = Election {
            term,
            from: before.map_or_default(|it| it.leader.clone()),
            to: facts.id().clone(),
            cause: motive.map_or(ElectionCause::Transfer, |(_, cause)| cause),
            last_served_ms: outage_ms.map(|it| now.wall_ms.saturating_sub(it)),
            opened_ms: now.wall_ms,
        };
        tracing::info!(%term, from = %election.from, cause = ?election.cause, outage_ms, "elected");
        self.merge(&[election]);
    }

    /// Whether an election for this cause has to wait, because a timeout has caused the last one too. The winner's clock
    /// may differ from this one, which at most doubles the wait.
    pub(super) fn is_cooling_down(&self, facts: &Facts, cause: ElectionCause) -> bool {
        let is_timeout = |cause| matches!(cause, ElectionCause::Silent | ElectionCause::Isolated);
        self.elections.last().is_some_and(|last| {
            let elapsed_ms = facts.now.wall_ms.abs_diff(last.opened_ms);
            is_timeout(cause) && is_timeout(last.cause) && elapsed_ms < facts.timing().cooldown_ms
        })
    }
}

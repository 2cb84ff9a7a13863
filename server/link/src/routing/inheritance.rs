//! Decides whether the other masters agree that an elected leader takes over the route of its group.
//!
//! The leader's route may be stale: the operator may have moved the clients to another master, or may be moving them.
//! So the current primary of every other group has to report a route that names the leader's group. If one does not
//! answer, the port stays closed until it does, or until the operator decides.
//!
//! The election may also have interrupted a move to this group. The leader then finishes it as the operator would: it
//! lets the former holder drain, and waits a limited time for its last writes.

use super::voter::VoterView;
use crate::quorum::DRAIN_MS;
use crate::role::known_epoch;
use std::collections::BTreeMap;
use tandem_proto::status::{InstanceStatus, Route};
use tandem_proto::{Epoch, ServerId};

/// Longest wait for the writes of another master.
const CATCH_UP_MS_MAX: u64 = 1_000;

/// Time after which answers are too old, and the leader begins again.
const ATTEMPT_MS_MAX: u64 = 3_000;

/// The agreement of another master.
#[derive(Debug, Clone)]
struct Consent {
    epoch: Epoch,
    /// Time of its first answer.
    since_ms: u64,
    /// Its first status from after any draining.
    drained: Option<InstanceStatus>,
}

/// One attempt of a leader to inherit a route.
#[derive(Debug, Clone)]
pub struct Inheritance {
    /// The route that names the leader.
    pub(super) route: Route,
    view: VoterView,
    begun_ms: u64,
    consents: BTreeMap<ServerId, Consent>,
    /// The highest epoch of each other group that any answer has shown.
    epochs: BTreeMap<ServerId, Epoch>,
}

impl Inheritance {
    pub(super) fn new(route: Route, view: &VoterView, now_ms: u64) -> Self {
        Self {
            route,
            view: view.clone(),
            begun_ms: now_ms,
            consents: BTreeMap::new(),
            epochs: BTreeMap::new(),
        }
    }

    /// Takes the status of an instance of the data set, which was asked at `asked_ms`, during this attempt. Each one
    /// has to be asked repeatedly.
    pub fn hear(&mut self, status: InstanceStatus, asked_ms: u64, now_ms: u64) {
        for group in &self.view.surroundings.other_groups {
            let epoch = self.epochs.entry(*group).or_default();
            *epoch = known_epoch(&status, *group).max(*epoch);
        }
        self.consents
            .retain(|group, it| self.epochs.get(group) == Some(&it.epoch));
        let is_current = status.role.is_primary()
            && self.epochs.get(&status.server_id) == Some(&status.epoch)
            && (status.quorum.is_none() || has_majority(&status));
        if !is_current {
            return;
        }

        let route = status.rw.as_ref().and_then(|rw| rw.route.as_ref());
        // A hub has no clients.
        let agrees = status.hub || route.is_some_and(|it| self.view.includes(&it.holder));
        if !agrees {
            self.consents.remove(&status.server_id);
            return;
        }
        let consent = self.consents.entry(status.server_id).or_insert(Consent {
            epoch: status.epoch,
            since_ms: now_ms,
            drained: None,
        });
        if asked_ms >= consent.since_ms + DRAIN_MS {
            consent.drained.get_or_insert(status);
        }
    }

    /// Returns the groups that the leader still waits for. `own` is its current status.
    pub fn awaited(&self, own: &InstanceStatus, now_ms: u64) -> Vec<ServerId> {
        let is_complete = |consent: &Consent| {
            let is_overdue = now_ms >= consent.since_ms + CATCH_UP_MS_MAX;
            let drained = consent.drained.as_ref();
            drained.is_some_and(|status| is_overdue || own.has_writes_of(status))
        };
        let groups = self.view.surroundings.other_groups.iter().copied();
        groups
            .filter(|group| !self.consents.get(group).is_some_and(is_complete))
            .collect()
    }

    /// Whether the answers are too old to rely on.
    pub fn has_expired(&self, now_ms: u64) -> bool {
        now_ms >= self.begun_ms + ATTEMPT_MS_MAX
    }
}

fn has_majority(status: &InstanceStatus) -> bool {
    let leader = status.leader();
    leader.is_some_and(|it| it.voters.has_majorities(|id| it.in_sync.contains(id)))
}

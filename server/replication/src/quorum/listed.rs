//! Quorum mode without an operator, where `sync-voters` lists the addresses of the group.
//!
//! A [`Roll`] finds the data directory behind each address. Under a binding charter, that only informs the preferences.
//! Two voters and earlier releases have none, so the roll also names their voters. An instance that has never voted may
//! have lost its disk, and with it a promise. It becomes a voter only when a majority of the listed instances confirms
//! that no later leader exists.

use super::promotion::{COLLECT_TIMEOUT, PromotionError, promote};
use super::request::ASK_TIMEOUT;
use crate::links::Links;
use crate::node::Node;
use crate::peers::Port;
use std::sync::Arc;
use tandem_instance::caller::call;
use tandem_instance::identity::Target;
use tandem_link::quorum::{Defeat, Nomination, QuorumError};
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::quorum::{Authority, Seats, Term, Voters, are_same_seats, majority_of};
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, Role};
use tandem_proto::{Epoch, InstanceId};
use tokio::sync::MutexGuard;
use tokio::task::{JoinSet, block_in_place};

/// The origin of a promotion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Initiative {
    /// An instance founds a group, resumes, or hands over.
    Server,
    /// An administrator has sent `REPLICAOF NO ONE`, which also continues after most disks are lost.
    Administrator,
}

/// The addresses in `sync-voters`, in order, each with the status of its instance if that has answered.
#[derive(Debug, Default)]
pub struct Roll(Vec<(Target, Option<InstanceStatus>)>);

fn synced(status: &InstanceStatus) -> Term {
    status.ballot().synced
}

fn promised(status: &InstanceStatus) -> Term {
    status
        .quorum
        .as_ref()
        .map_or_else(Term::default, |it| it.promised)
}

fn has_voted(status: &InstanceStatus) -> bool {
    synced(status) > Term::default()
}

impl Roll {
    /// Asks all listed instances, including this one.
    pub async fn call(links: &Links) -> Self {
        let listed = links.shared.instance.config.read().sync_voters.clone();
        let mut asked = JoinSet::new();
        for (at, target) in listed.into_iter().enumerate() {
            let peers = links.peers();
            asked.spawn(async move {
                let status = peers.ask(&target, Port::Link, ASK_TIMEOUT).await;
                (at, target, status.filter(|it| it.can_vote))
            });
        }
        let mut answers = asked.join_all().await;
        answers.sort_by_key(|(at, ..)| *at);
        Self(
            answers
                .into_iter()
                .map(|(_, target, status)| (target, status))
                .collect(),
        )
    }

    fn answers(&self) -> impl Iterator<Item = (&Target, &InstanceStatus)> {
        self.0
            .iter()
            .filter_map(|(target, status)| Some((target, status.as_ref()?)))
    }

    /// Returns the address at which an instance has answered.
    pub fn address_of(&self, id: &InstanceId) -> Option<&Target> {
        let (target, _) = self.answers().find(|(_, it)| it.instance_id == *id)?;
        Some(target)
    }

    /// Returns the ids of the instances of a data set, each once.
    pub(super) fn members(&self, cluster_id: &str) -> Seats {
        let mut ids = Seats::new();
        for (_, status) in self.answers() {
            if status.cluster_id == cluster_id && !ids.contains(&status.instance_id) {
                ids.push(status.instance_id.clone());
            }
        }
        ids
    }

    fn is_complete(&self) -> bool {
        self.answers().count() == self.0.len()
    }

    /// Whether the addresses have led to exactly these voters.
    pub(super) fn shows(&self, voters: &[InstanceId]) -> bool {
        self.is_complete() && are_same_seats(&self.seats(|_| true), voters)
    }

    /// Whether an instance of a data set runs a release without elections.
    pub(super) fn has_earlier_release(&self, cluster_id: &str) -> bool {
        self.answers()
            .any(|(_, it)| it.cluster_id == cluster_id && !it.can_elect)
    }

    /// Whether all addresses answer, and yet no candidate can get the majorities that the latest charter demands.
    fn has_outlived_charter(&self) -> bool {
        let charters = self.answers().filter_map(|(_, it)| it.charter());
        let Some(latest) = charters.max_by_key(|it| it.stamp) else {
            return false;
        };
        self.is_complete()
            && latest.is_in_force()
            && !latest
                .voters
                .has_majorities(|id| self.address_of(id).is_some())
    }

    /// Returns the latest term in which any instance has voted.
    pub(super) fn synced(&self) -> Term {
        self.answers()
            .map(|(_, it)| synced(it))
            .max()
            .unwrap_or_default()
    }

    /// Whether an instance knows of a promotion after this epoch.
    pub(super) fn has_epoch_above(&self, epoch: Epoch) -> bool {
        self.answers().any(|(_, it)| it.epoch > epoch)
    }

    /// Whether this instance should lead a new group: an existing primary does, or else the first without a role
    /// that may be promoted.
    pub(super) fn is_founder(&self, instance_id: &InstanceId) -> bool {
        let candidates = self.answers().filter(|(_, it)| it.role != Role::Replica);
        let first = candidates.min_by_key(|(_, it)| (it.role == Role::Waiting, it.priority == 0));
        first.is_some_and(|(_, it)| it.instance_id == *instance_id)
    }

    /// Returns an epoch above all that are known or promised.
    pub fn next_epoch(&self) -> Epoch {
        let known = self
            .answers()
            .map(|(_, it)| it.epoch.max(promised(it).epoch).max(it.dissolved_epoch()));
        known.max().unwrap_or(Epoch::NONE).next()
    }

    /// Returns a voter id for each address: the instance id if `is_seated`, or else the address, which never votes.
    fn seats(&self, is_seated: impl Fn(&InstanceStatus) -> bool) -> Vec<InstanceId> {
        let seat = |(target, status): &(Target, Option<InstanceStatus>)| {
            let seated = status.as_ref().filter(|it| is_seated(it));
            seated.map_or_else(|| target.to_string().into(), |it| it.instance_id.clone())
        };
        self.0.iter().map(seat).collect()
    }

    /// Returns the voters of a promotion, or why there are too few.
    fn voters(&self, version: u64, authority: Authority) -> Result<Voters, String> {
        let (listed, is_first) = (self.0.len(), self.synced() == Term::default());
        // An absent instance may be the only one left of an existing group.
        let needed = if is_first {
            listed
        } else {
            majority_of(listed)
        };
        let counts = |status: &InstanceStatus| is_first || has_voted(status);
        let counted: Vec<_> = self.answers().filter(|(_, it)| counts(it)).collect();
        let mut voters = Voters {
            version,
            current: self.seats(counts),
            earlier: Vec::new(),
        };
        if authority == Authority::Force || (self.is_complete() && counted.len() < needed) {
            // A majority has lost its disks. Everything that is left is collected.
            voters.current = self.seats(|_| true);
            voters.earlier = counted
                .iter()
                .map(|(_, it)| vec![it.instance_id.clone()])
                .collect();
        } else if counted.len() < needed {
            let count = counted.len();
            return Err(format!(
                "{count} of the {listed} instances in sync-voters answer and have their data, and {needed} are needed; \
                 start the others, or restart this one without sync-voters, which may lose acknowledged writes"
            ));
        }
        Ok(voters)
    }

    /// Appends why each silent address has not answered.
    fn with_errors(&self, text: String, links: &Links) -> String {
        let peers = links.peers();
        let errors = self.0.iter().filter_map(|(it, _)| peers.last_error(it));
        let parts: Vec<String> = std::iter::once(text).chain(errors).collect();
        parts.join("; ")
    }

    /// Promotes this instance, and points the others at it. Nothing changes unless a majority has answered.
    pub async fn promote(
        &self,
        node: &Arc<dyn Node>,
        links: &Links,
        turn: &MutexGuard<'_, ()>,
        epoch: Epoch,
        initiative: Initiative,
    ) -> Result<u64, PromotionError> {
        let own_id = node.instance().meta().instance_id;
        let Some((_, own)) = self.answers().find(|(_, it)| it.instance_id == own_id) else {
            let text = "no address in sync-voters leads to this instance; list it there";
            return Err(Defeat::NoMajority(text.to_owned()).into());
        };
        if let Some((target, _)) = self
            .answers()
            .find(|(_, it)| synced(it) > synced(own) && it.is_complete())
        {
            let text = format!(
                "{target} has followed a later primary than this instance; promote that one"
            );
            return Err(Defeat::NoMajority(text).into());
        }
        let others = || self.answers().filter(|(_, it)| it.instance_id != own_id);
        let first = others()
            .find(|(_, it)| it.writable)
            .map(|(target, _)| target.clone());
        let from = others().map(|(target, _)| target.clone());
        let former = node.instance().quorum.former_voters();
        let mut authority = Authority::Appointment;
        if initiative == Initiative::Administrator && self.has_outlived_charter() {
            tracing::warn!(
                "most voters have lost their data, continuing with the data that is left"
            );
            authority = Authority::Force;
        }
        let nomination = Nomination {
            authority,
            epoch,
            voters: self
                .voters(former.map_or(1, |it| it.version + 1), authority)
                .map_err(|text| Defeat::NoMajority(self.with_errors(text, links)))?,
            from: from
                .filter(|target| Some(target) != first.as_ref())
                .collect(),
            first,
        };
        let records = promote(node, links, turn, nomination, COLLECT_TIMEOUT).await?;
        self.repoint_others(&**node, epoch).await;
        Ok(records)
    }

    /// Sends `TANDEM FOLLOW` to the listed instances that do not replicate from this one yet. Empty directories and
    /// earlier releases do not find their leader by themselves.
    pub(super) async fn repoint_others(&self, node: &dyn Node, epoch: Epoch) {
        let own_id = node.instance().meta().instance_id;
        let Some(primary) = self.address_of(&own_id) else {
            return;
        };
        let follows = |status: &InstanceStatus| {
            let mut links = status
                .links
                .iter()
                .filter(|it| it.kind == LinkKind::Replica);
            status.epoch == epoch
                && links.any(|it| it.instance_id == own_id && it.state != LinkState::Connecting)
        };
        let primary = primary.clone();
        let command = AdminCommand::Follow { epoch, primary };
        let mut asked = JoinSet::new();
        for (target, status) in self.answers() {
            // A primary in Async mode is not demoted unasked, because its address may be listed by mistake.
            let is_free = !status.writable || status.quorum.is_some();
            // Its elector has dialled this leader, perhaps at another of its addresses.
            let is_joining = status.role == Role::Replica
                && status.epoch == epoch
                && status
                    .charter()
                    .is_some_and(|it| it.is_binding() && it.leader == own_id);
            if status.instance_id != own_id && is_free && !is_joining && !follows(status) {
                let (instance, target, command) =
                    (Arc::clone(node.instance()), target.clone(), command.clone());
                asked.spawn(async move { call(&instance, &target, &command, ASK_TIMEOUT).await });
            }
        }
        for error in asked.join_all().await.into_iter().filter_map(Result::err) {
            tracing::debug!(
                error = &error as &dyn std::error::Error,
                "failed to repoint a voter"
            );
        }
    }

    /// Updates appointed voters with the instance ids that answer at the listed addresses.
    pub(super) fn seat_newcomers(
        &self,
        node: &dyn Node,
        term: Term,
        voters: &Voters,
    ) -> Result<(), QuorumError> {
        let is_seated = |status: &InstanceStatus| voters.current.contains(&status.instance_id);
        let confirms = |status: &InstanceStatus| is_seated(status) && promised(status) == term;
        let confirmations = self.answers().filter(|(_, it)| confirms(it)).count();
        let is_latest = confirmations >= majority_of(self.0.len());
        let mut seats = self.seats(|it| is_latest || has_voted(it) || is_seated(it));
        if seats.len() != voters.current.len() && !(is_latest && self.is_complete()) {
            return Ok(());
        }
        // Absent voters keep the seats at which no instance was found.
        let mut absent = voters.current.clone();
        absent.retain(|id| !seats.contains(id));
        for (seat, former) in seats.iter_mut().zip(&voters.current) {
            if self.address_of(seat).is_none() && absent.contains(former) {
                seat.clone_from(former);
            }
        }
        if are_same_seats(&seats, &voters.current) {
            return Ok(());
        }
        let next = Voters {
            version: voters.version + 1,
            current: seats,
            earlier: voters.earlier.clone(),
        };
        let instance = node.instance();
        block_in_place(|| {
            instance
                .quorum
                .set_voters(&instance.store, term.epoch, next)
        })
    }
}

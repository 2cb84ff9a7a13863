//! Quorum mode without an operator, where `sync-voters` lists the addresses of the group.
//!
//! A [`Attendance`] finds the data directory behind each address. Under a binding charter, that only informs the preferences.
//! Two voters have none, so the roll also names their voters. An instance that has never voted may
//! have lost its disk, and with it a promise. It becomes a voter only when a majority of the listed instances confirms
//! that no later leader exists.

use super::obstacle::WAIVED_WRITES;
use super::promotion::{COLLECT_TIMEOUT, PromotionError, Voter, promote};
use super::request::Request;
use crate::links::Links;
use crate::node::Node;
use crate::peers::Port;
use std::sync::Arc;
use tandem_instance::caller::call;
use tandem_instance::identity::Target;
use tandem_link::neighbours::Neighbours;
use tandem_link::quorum::{Defeat, Nomination, ORDERED_BALLOT_TIMEOUT_MS, QuorumError};
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::quorum::{
    Authority, Ballot, Mandate, Seats, Term, Voters, are_same_seats, majority_of,
};
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, Role};
use tandem_proto::{Epoch, InstanceId};
use tandem_store::SYSTEM;
use tokio::sync::MutexGuard;
use tokio::task::{JoinSet, block_in_place};

/// The cause of a wait if this instance answers at no listed address.
pub(super) const NOT_LISTED: &str =
    "no address in sync-voters leads to this instance; list it there, with an address in `bind`";

/// The origin of a promotion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Initiative {
    /// An instance founds a group, resumes, or hands over.
    Server,
    /// An administrator has sent `REPLICAOF NO ONE`, which also continues after most disks are lost.
    Administrator,
    /// The same with `FORCE`, which does not wait for a voter that may have writes that the others have lost.
    Forced,
}

/// The outcome of a promotion.
#[derive(Debug, Clone, Copy, Default)]
pub struct Promoted {
    /// Number of records that were collected.
    pub records: u64,
    /// Whether the voters could not vouch for all acknowledged writes.
    pub is_waived: bool,
}

/// The addresses in `sync-voters`, in order, each with the status of its instance if that has answered.
#[derive(Debug, Default)]
pub struct Attendance(Vec<(Target, Option<InstanceStatus>)>);

pub(super) fn synced(status: &InstanceStatus) -> Term {
    status.ballot().synced
}

pub(super) fn promised(status: &InstanceStatus) -> Term {
    status
        .quorum
        .as_ref()
        .map_or_else(Term::default, |it| it.promised)
}

pub(super) fn has_voted(status: &InstanceStatus) -> bool {
    synced(status) > Term::default()
}

/// Whether an instance has keys of clients.
pub(super) fn has_data(status: &InstanceStatus) -> bool {
    let mut databases = status.databases.iter();
    databases.any(|it| it.database != SYSTEM && it.keys > 0)
}

/// Whether an instance accepts calls from a voter of this data set, unless that is a copy. A command would bypass that
/// check.
fn accepts_calls(status: &InstanceStatus, cluster_id: &str) -> bool {
    has_voted(status) && status.cluster_id == cluster_id
}

impl Attendance {
    /// Asks all listed instances, including this one. The copy of a voter that is known at another address counts as
    /// silent.
    pub async fn call(links: &Links) -> Self {
        let instance = &links.shared.instance;
        let listed = instance.config.read().sync_voters.clone();
        let limit = instance.call_timeout();
        let mut asked = JoinSet::new();
        for (at, target) in listed.into_iter().enumerate() {
            let peers = links.peers();
            let instance = Arc::clone(instance);
            asked.spawn(async move {
                let status = peers.ask(&target, Port::Link, limit).await;
                let is_copy = |status: &InstanceStatus| {
                    let pin = |it: &mut Neighbours| it.pin_of(&status.instance_id).cloned();
                    has_voted(status)
                        && instance.neighbours.with(pin).is_some_and(|it| it != target)
                };
                let status = status.filter(|it| !is_copy(it));
                (at, target, status)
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

    /// Returns the number of listed addresses.
    pub(super) fn listed(&self) -> usize {
        self.0.len()
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = (&Target, &InstanceStatus)> {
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

    pub(super) fn is_complete(&self) -> bool {
        self.answers().count() == self.0.len()
    }

    /// Whether the addresses have led to exactly these voters.
    pub(super) fn shows(&self, voters: &[InstanceId]) -> bool {
        self.is_complete() && are_same_seats(&self.seats(|_| true), voters)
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

    /// Whether an instance of a data set knows of a promotion after this epoch.
    pub(super) fn has_epoch_above(&self, cluster_id: &str, epoch: Epoch) -> bool {
        self.answers()
            .any(|(_, it)| it.cluster_id == cluster_id && it.epoch > epoch)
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
        links: &Arc<Links>,
        turn: &MutexGuard<'_, ()>,
        epoch: Epoch,
        initiative: Initiative,
    ) -> Result<Promoted, PromotionError> {
        let quorum = &node.instance().quorum;
        let version = quorum.former_voters().map_or(1, |it| it.version + 1);
        let nomination = self.nominate(quorum.id(), epoch, version, initiative);
        let nomination =
            nomination.map_err(|text| Defeat::NoMajority(self.with_errors(text, links)))?;
        if matches!(nomination.authority, Authority::Force | Authority::Waiver) {
            tracing::warn!("continuing with the data that is left: {WAIVED_WRITES}");
        }
        let is_waived = nomination.authority == Authority::Waiver;
        let records = promote(node, links, turn, nomination, COLLECT_TIMEOUT).await?;
        if let Some(term) = quorum.leading() {
            self.repoint_others(links, term).await;
        }
        Ok(Promoted { records, is_waived })
    }

    /// Returns the order to promote the instance with this id, or why it cannot be promoted.
    fn nominate(
        &self,
        own_id: &InstanceId,
        epoch: Epoch,
        version: u64,
        initiative: Initiative,
    ) -> Result<Nomination<Voter>, String> {
        let Some((_, own)) = self.answers().find(|(_, it)| it.instance_id == *own_id) else {
            return Err(NOT_LISTED.to_owned());
        };
        let others = || self.answers().filter(|(_, it)| it.instance_id != *own_id);
        if let Some((target, _)) =
            others().find(|(_, it)| synced(it) > synced(own) && it.is_complete())
        {
            return Err(format!(
                "{target} has followed a later primary than this instance; promote that one"
            ));
        }
        let is_empty = !has_voted(own) && !has_data(own);
        if is_empty && let Some((target, _)) = others().find(|(_, it)| has_data(it)) {
            return Err(format!(
                "{target} has data, and this instance has none; promote that one, or empty it"
            ));
        }

        let mut authority = Authority::Appointment;
        if initiative != Initiative::Server && self.has_outlived_charter() {
            authority = Authority::Force;
        }
        let voters = self.voters(version, authority)?;
        if initiative != Initiative::Server && self.needs_waiver(own, authority, &voters) {
            // If all addresses answer, no wait can bring the writes back.
            if initiative != Initiative::Forced && !self.is_complete() {
                return Err(format!(
                    "the voters that answer may have lost writes; start the others, or add FORCE to accept that \
                     {WAIVED_WRITES}"
                ));
            }
            authority = Authority::Waiver;
        }
        let voter = |(target, status): (&Target, &InstanceStatus)| {
            let (id, target) = (status.instance_id.clone(), target.clone());
            if accepts_calls(status, &own.cluster_id) {
                Voter::Listed(id, target)
            } else {
                Voter::Newcomer(id, target)
            }
        };
        let first = others().find(|(_, it)| it.writable).map(voter);
        let from = others().map(voter).filter(|it| Some(it) != first.as_ref());
        Ok(Nomination {
            authority,
            epoch,
            voters,
            from: from.collect(),
            first,
            ballot_timeout_ms: ORDERED_BALLOT_TIMEOUT_MS,
        })
    }

    /// Whether a majority answers, but cannot vouch for all acknowledged writes.
    fn needs_waiver(&self, own: &InstanceStatus, authority: Authority, voters: &Voters) -> bool {
        let ballots: Vec<Ballot> = self.answers().map(|(_, it)| it.ballot()).collect();
        let wins = |authority| {
            Mandate::new(authority, voters, &ballots).is_granted(&own.ballot(), &ballots)
        };
        !wins(authority) && wins(Authority::Waiver)
    }

    /// Points the listed instances that do not replicate from this leader yet at it. Empty directories do not
    /// find it by themselves.
    pub(super) async fn repoint_others(&self, links: &Arc<Links>, term: Term) {
        let own_id = links.shared.instance.quorum.id();
        let Some(primary) = self.address_of(own_id) else {
            return;
        };
        let follows = |status: &InstanceStatus| {
            let mut links = status
                .links
                .iter()
                .filter(|it| it.kind == LinkKind::Replica);
            status.epoch == term.epoch
                && links.any(|it| it.instance_id == *own_id && it.state != LinkState::Connecting)
        };
        let mut asked = JoinSet::new();
        for (target, status) in self.answers() {
            // A primary in Async mode is not demoted unasked, because its address may be listed by mistake.
            let is_free = !status.writable || status.quorum.is_some();
            // Its elector has dialled this leader, perhaps at another of its addresses.
            let is_joining = status.role == Role::Replica
                && status.epoch == term.epoch
                && status
                    .charter()
                    .is_some_and(|it| it.is_binding() && it.leader == *own_id);
            if status.instance_id != *own_id && is_free && !is_joining && !follows(status) {
                let voter = (status.clone(), target.clone());
                asked.spawn(repoint(Arc::clone(links), voter, term, primary.clone()));
            }
        }
        asked.join_all().await;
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

/// Points a voter at a leader by a call. One that accepts none from there gets `TANDEM FOLLOW`.
async fn repoint(
    links: Arc<Links>,
    (status, at): (InstanceStatus, Target),
    term: Term,
    primary: Target,
) {
    let instance = &links.shared.instance;
    let request = Request::Follow(term, primary.clone());
    let called = links
        .call_at::<_, ()>(&at, &status.instance_id, &request, instance.call_timeout())
        .await;
    if called.is_ok() || accepts_calls(&status, &instance.meta().cluster_id) {
        return;
    }
    let epoch = term.epoch;
    let command = AdminCommand::Follow { epoch, primary };
    if let Err(error) = call(instance, &at, &command, instance.call_timeout()).await {
        let error = &error as &dyn std::error::Error;
        tracing::debug!(error, "failed to repoint a voter");
    }
}

//! Quorum mode without an operator, where `sync-voters` lists the addresses of the group.
//!
//! Without an operator, nothing records which data directory belongs to each address. An instance that has never voted
//! may therefore have lost its disk, and with it a promise. It becomes a voter only when a majority of the listed
//! instances confirms that no later leader exists.

use super::promotion::{PromotionError, promote};
use crate::instance::caller::{ask_status, call};
use crate::instance::identity::Target;
use crate::replication::Links;
use crate::state::server::Server;
use std::sync::Arc;
use std::time::Duration;
use tandem_link::quorum::{Defeat, Nomination};
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::quorum::{LeaderStatus, Term, Voters, majority_of};
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, Role};
use tandem_proto::{Epoch, InstanceId};
use tokio::sync::MutexGuard;
use tokio::task::{JoinSet, block_in_place};

/// Timeout for the answer of a listed instance.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for the records of the other voters.
pub(super) const COLLECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The addresses in `sync-voters`, in order, each with the status of its instance if that has answered.
#[derive(Debug)]
pub(crate) struct Roll(Vec<(Target, Option<InstanceStatus>)>);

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
    pub(crate) async fn call(server: &Server) -> Self {
        let listed = server.instance.config.read().sync_voters.clone();
        let mut asked = JoinSet::new();
        for (at, target) in listed.into_iter().enumerate() {
            let instance = Arc::clone(&server.instance);
            asked.spawn(async move {
                let status = ask_status(&instance, &target, ASK_TIMEOUT).await;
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

    /// Whether this instance should lead a new group: an existing primary does, or else the first without a role.
    pub(super) fn is_founder(&self, instance_id: &InstanceId) -> bool {
        let candidates = self.answers().filter(|(_, it)| it.role != Role::Replica);
        let first = candidates.min_by_key(|(_, it)| it.role == Role::Waiting);
        first.is_some_and(|(_, it)| it.instance_id == *instance_id)
    }

    /// Returns an epoch above all that are known or promised.
    pub(crate) fn next_epoch(&self) -> Epoch {
        let known = self
            .answers()
            .map(|(_, it)| it.epoch.max(promised(it).epoch));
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
    fn voters(&self, version: u64) -> Result<Voters, String> {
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
        if self.answers().count() == listed && counted.len() < needed {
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

    /// Promotes this instance, and points the others at it. Nothing changes unless a majority has answered.
    pub(crate) async fn promote(
        &self,
        server: &Arc<Server>,
        links: &Links,
        turn: &MutexGuard<'_, ()>,
        epoch: Epoch,
    ) -> Result<u64, PromotionError> {
        let own_id = server.instance.meta().instance_id;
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
        let former = server.instance.quorum.former_voters();
        let nomination = Nomination {
            epoch,
            voters: self
                .voters(former.map_or(1, |it| it.version + 1))
                .map_err(Defeat::NoMajority)?,
            from: from
                .filter(|target| Some(target) != first.as_ref())
                .collect(),
            first,
        };
        let records = promote(server, links, turn, nomination, COLLECT_TIMEOUT).await?;
        self.repoint_others(server, epoch).await;
        Ok(records)
    }

    /// Sends `TANDEM FOLLOW` to the listed instances that do not replicate from this one yet.
    pub(super) async fn repoint_others(&self, server: &Server, epoch: Epoch) {
        let own_id = server.instance.meta().instance_id;
        let Some((primary, _)) = self.answers().find(|(_, it)| it.instance_id == own_id) else {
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
            if status.instance_id != own_id && is_free && !follows(status) {
                let (instance, target, command) = (
                    Arc::clone(&server.instance),
                    target.clone(),
                    command.clone(),
                );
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

    /// Updates the voters with the instance ids that answer at the listed addresses.
    pub(super) fn seat_newcomers(&self, server: &Server, term: Term, leader: &LeaderStatus) {
        let (instance, voters) = (&server.instance, &leader.voters);
        let is_seated = |status: &InstanceStatus| voters.current.contains(&status.instance_id);
        let confirms = |status: &InstanceStatus| is_seated(status) && promised(status) == term;
        let confirmations = self.answers().filter(|(_, it)| confirms(it)).count();
        let is_latest = confirmations >= majority_of(self.0.len());
        let mut next = voters.clone();
        for (seat, (_, status)) in next.current.iter_mut().zip(&self.0) {
            if let Some(status) = status.as_ref().filter(|it| is_latest || has_voted(it)) {
                seat.clone_from(&status.instance_id);
            }
        }
        if next != *voters {
            next.version += 1;
            if let Err(error) = block_in_place(|| {
                instance
                    .quorum
                    .set_voters(&instance.store, term.epoch, next)
            }) {
                tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "failed to change the voters"
                );
            }
        }
    }
}

//! The answers of a group whose voters have a charter in force, and the conclusions that they allow.

use tandem_api::InstanceName;
use tandem_proto::InstanceId;
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::quorum::{Charter, CharterStamp, ElectionMode, QuorumStatus, Term};

use super::decision::{Clock, Group};
use crate::electorate::Electorate;
use crate::observed::{Observed, promised, synced};

/// An instance that has answered recently.
#[derive(Debug, Clone, Copy)]
pub(super) struct Present<'a> {
    pub(super) name: &'a InstanceName,
    pub(super) status: &'a InstanceStatus,
}

/// The instances of a group that answer, and their charter.
#[derive(Debug)]
pub(super) struct Roll<'a> {
    pub(super) charter: &'a Charter,
    pub(super) present: Vec<Present<'a>>,
}

impl<'a> Roll<'a> {
    /// Returns `None` unless a charter is in force.
    ///
    /// Silent instances do not count, because a charter that only a failed primary had causes no election. Neither do
    /// those that have missed a term: an old volume keeps a charter that its group may have dropped.
    pub(super) fn call(group: Group<'a>, observed: &'a Observed, clock: Clock<'_>) -> Option<Self> {
        Self::with_latest(group, observed, clock, |it| {
            (synced(it), CharterStamp::of(it.charter()))
        })
    }

    /// Takes the charter that binds a promotion, which is the latest in any ballot.
    pub(super) fn of_ballots(
        group: Group<'a>,
        observed: &'a Observed,
        clock: Clock<'_>,
    ) -> Option<Self> {
        Self::with_latest(group, observed, clock, |it| CharterStamp::of(it.charter()))
    }

    fn with_latest<K: Ord>(
        group: Group<'a>,
        observed: &'a Observed,
        clock: Clock<'_>,
        rank: fn(&InstanceStatus) -> K,
    ) -> Option<Self> {
        let answers = group.instances.iter().filter_map(|name| {
            let status = observed.fresh_status(name, clock.timing)?;
            Some(Present { name, status })
        });
        let present: Vec<Present<'a>> = answers.collect();
        let statuses = present.iter().map(|it| it.status);
        let latest = statuses.max_by_key(|it| rank(it))?;
        let charter = latest.charter().filter(|it| it.is_in_force())?;
        Some(Self { charter, present })
    }

    fn status_of(&self, id: &InstanceId) -> Option<&'a InstanceStatus> {
        let mut statuses = self.present.iter().map(|it| it.status);
        statuses.find(|it| it.instance_id == *id)
    }

    /// Returns the voters that answer, each with its state.
    pub(super) fn voters(&self) -> impl Iterator<Item = (Present<'a>, &'a QuorumStatus)> {
        let all = self.present.iter();
        all.filter(|it| self.charter.voters.contains(&it.status.instance_id))
            .filter_map(|it| Some((*it, it.status.quorum.as_ref()?)))
    }

    /// Returns the leader of the latest term, unless the voters have left it. It may not know that yet.
    pub(super) fn leader(&self) -> Option<Present<'a>> {
        let all = self.present.iter().copied();
        let leaders = all.filter(|it| it.status.role.is_primary() && it.status.leader().is_some());
        let leader = leaders.max_by_key(|it| promised(it.status))?;
        self.is_current(promised(leader.status)).then_some(leader)
    }

    /// Returns the voter that stands for the latest term, or has won it and waits for the leases to end.
    pub(super) fn candidate(&self) -> Option<Present<'a>> {
        let standing = self.voters().filter(|(it, quorum)| {
            quorum.promised_to == it.status.instance_id && quorum.promised > quorum.synced
        });
        let (candidate, quorum) = standing.max_by_key(|(_, quorum)| quorum.promised)?;
        self.is_current(quorum.promised).then_some(candidate)
    }

    /// Whether a term may still have a majority.
    fn is_current(&self, term: Term) -> bool {
        let may_follow = |id: &InstanceId| self.status_of(id).is_none_or(|it| promised(it) <= term);
        self.charter.voters.has_majorities(may_follow)
            && self.voters().all(|(_, quorum)| quorum.synced <= term)
    }

    /// Whether a leader is in contact with enough voters that can store its next charter.
    pub(super) fn can_settle(&self) -> bool {
        let leader = self.leader().and_then(|it| it.status.leader());
        leader.is_some_and(|leader| {
            self.charter.voters.has_majorities(|id| {
                // The leader does not report on the voters that are leaving.
                let is_leaving =
                    self.status_of(id).is_some() && !leader.voters.current.contains(id);
                leader.in_sync.contains(id) || is_leaving
            })
        })
    }

    /// Whether majorities have stored a pause, so that no election can undo it.
    pub(super) fn is_paused(&self) -> bool {
        let stamp = self.charter.stamp;
        let has_stored = |id: &InstanceId| {
            let charter = self.status_of(id).and_then(InstanceStatus::charter);
            charter.is_some_and(|it| it.mode == ElectionMode::Paused && it.stamp.term == stamp.term)
        };
        let is_settled = self.leader().is_some_and(|it| {
            let leader = it.status.leader();
            CharterStamp::of(it.status.charter()) == stamp && leader.is_some_and(|it| it.is_settled)
        });
        self.charter.mode == ElectionMode::Paused
            && (is_settled || self.charter.voters.has_majorities(has_stored))
    }

    /// Whether the charter can never have a majority again, because too many of its voters have lost their volumes.
    ///
    /// Only an instance that answers with another id shows such a loss. A silent one may belong to a majority that has
    /// elected a primary, so all must answer.
    pub(super) fn is_stranded(&self, group: Group<'_>, electorate: &Electorate) -> bool {
        let mut names = group.instances.iter().chain(electorate.seats.keys());
        let exists = |id: &InstanceId| self.status_of(id).is_some();
        names.all(|name| self.present.iter().any(|it| it.name == name))
            && !self.charter.voters.has_majorities(exists)
    }
}

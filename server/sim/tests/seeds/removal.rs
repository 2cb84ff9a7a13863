//! Groups that leave the data set around a hub, and come back later: with their old volumes, which the hub
//! refuses, and then with empty ones. This file only edits the specification or the registry; the planner or the
//! relay carries the change out.

use crate::dial::address;
use crate::instance::{Instance, holds_more};
use crate::leaver::{Leaver, RemovalStage};
use crate::world::World;
use tandem_hub::{Change, Member};
use tandem_proto::ServerId;
use tandem_sim::disk::Crash;

impl World {
    /// Starts the removal of a member, unless one is in progress.
    pub(crate) fn remove_group(&mut self) {
        let others = self.settings.groups.len() - 1;
        if self.leaver.is_none() && others > 1 {
            let group = 1 + self.random.below(others);
            self.begin_removal(group);
        }
    }

    pub(crate) fn begin_removal(&mut self, group: usize) {
        let stage = RemovalStage::Draining;
        self.leaver = Some(Leaver { group, stage });
        self.say(|| format!("group {} leaves", group + 1));
    }

    /// Whether clients of a group are gone because it leaves.
    pub(crate) fn is_leaving(&self, group: usize) -> bool {
        self.leaver.is_some_and(|leaver| leaver.group == group)
    }

    /// Whether a leaving or returning group is listed as a member.
    pub(crate) fn is_returning(&self, group: usize) -> bool {
        let is_listed = |leaver: Leaver| {
            matches!(
                leaver.stage,
                RemovalStage::Draining | RemovalStage::Returning
            )
        };
        self.is_leaving(group) && self.leaver.is_some_and(is_listed)
    }

    /// Advances the removal by one stage if possible.
    pub(crate) fn advance_removal(&mut self) {
        let Some(Leaver { group, stage }) = self.leaver else {
            return;
        };
        let id = group + 1;
        let stage = match stage {
            RemovalStage::Draining if self.has_drained(group) => {
                self.list(group, false);
                self.say(|| format!("group {id} is not listed any more"));
                RemovalStage::Leaving
            }
            RemovalStage::Leaving if self.has_left(group) => {
                self.report.removals += 1;
                self.say(|| format!("group {id} is removed"));
                RemovalStage::Removed(self.now_ms + self.random.below(2_000) as u64)
            }
            RemovalStage::Removed(until) if self.is_healing || self.now_ms >= until => {
                self.list(group, true);
                self.say(|| format!("group {id} returns"));
                RemovalStage::Returning
            }
            RemovalStage::Returning if self.is_refused(group) => {
                self.restart_empty(group);
                stage
            }
            RemovalStage::Returning if self.is_let_in(group) => {
                self.leaver = None;
                return;
            }
            stage => stage,
        };
        self.leaver = Some(Leaver { group, stage });
    }

    /// Adds a group to the specification or the registry, or takes it off.
    fn list(&mut self, group: usize, is_listed: bool) {
        if let Some(resource) = &mut self.operator {
            resource.leave_out((!is_listed).then_some(group));
        }
        if let Some(hub) = &mut self.hub {
            let id = ServerId(group as u32 + 1);
            let change = if is_listed {
                let (source, member) = (None, Member::new(address(hub.masters[&group]), None));
                Change::Add { id, source, member }
            } else {
                Change::Remove { id }
            };
            let applied = hub.registry.apply(&change);
            applied.expect("one member changes at a time");
        }
    }

    /// Returns the writer of a group with the highest epoch.
    fn writer(&self, group: usize) -> Option<&Instance> {
        let instances = self.group(group).map(|at| &self.instances[at]);
        let writers = instances.filter(|one| one.own().is_some());
        writers.max_by_key(|one| one.identity.epoch())
    }

    /// Whether a group can be taken off the list. The relay asks only its master for the last writes.
    fn has_drained(&self, group: usize) -> bool {
        let Some(master) = self.master_of(group) else {
            return true;
        };
        let held = self.instances[master].held();
        let mut instances = self.group(group).map(|at| &self.instances[at]);
        instances.all(|one| one.obstacle().is_none() && !holds_more(&one.held(), &held))
    }

    /// Whether the other members have forgotten a group, and its pods are gone. The relay does not update the replicas
    /// of members.
    fn has_left(&self, group: usize) -> bool {
        let is_done = |(at, one): (usize, &Instance)| {
            let members = &one.identity.members;
            if one.group == group {
                self.operator.as_ref().is_none_or(|pods| !pods.runs(at))
            } else if self.master_of(one.group).is_some_and(|master| master != at) {
                true
            } else {
                !members.is_empty() && !members.contains(&ServerId(group as u32 + 1))
            }
        };
        self.hub.iter().all(|hub| hub.registry.leaving.is_empty())
            && self.instances.iter().enumerate().all(is_done)
    }

    /// Whether the hub has refused a group for its old volumes.
    fn is_refused(&self, group: usize) -> bool {
        let dials = self.writer(0).into_iter().flat_map(|hub| &hub.dials);
        let mut dials = dials.filter(|(source, _)| self.instances[**source].group == group);
        dials.any(|(_, dial)| dial.reason.contains("was removed"))
    }

    /// Whether a group that returns has got data from the hub: clients may come back.
    fn is_let_in(&self, group: usize) -> bool {
        let both = self.writer(0).zip(self.writer(group));
        both.is_some_and(|(hub, writer)| {
            let mut instances = self.group(group).map(|at| &self.instances[at]);
            !holds_more(&hub.held(), &writer.held())
                && instances.all(|one| one.store.is_some() && !hub.refuses(one))
        })
    }

    /// Restarts a group with empty volumes.
    fn restart_empty(&mut self, group: usize) {
        for at in self.group(group) {
            self.stop(at, Crash::Process);
            self.expected.remove(&at);
            self.instances[at].replace_volume();
            for dial in self
                .instances
                .iter_mut()
                .filter_map(|one| one.dials.get_mut(&at))
            {
                dial.reason.clear();
            }
        }
        self.say(|| format!("group {} begins again", group + 1));
    }
}

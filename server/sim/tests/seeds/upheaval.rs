//! The faults and changes that only worlds in quorum mode have, and the limit of what may be destroyed there: never a
//! majority of the copies.

use crate::call::OPERATOR;
use crate::resource::Resource;
use crate::world::World;
use tandem_plan::electorate::Electorate;
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{Seats, VACANT, majority_of};
use tandem_sim::disk::Crash;

impl World {
    pub(crate) fn upheave(&mut self) {
        let Some(settings) = self.settings.quorum else {
            return;
        };
        if self.random.in_thousand(settings.isolate) {
            let at = self.pick_instance();
            let until = self.now_ms + self.random.below(6_000) as u64;
            // It keeps at most one instance of its group, and the operator.
            let mates: Vec<usize> = self.group(self.instances[at].group).collect();
            let kept = self.random.pick(&mates);
            for mate in mates.into_iter().filter(|mate| *mate != kept) {
                self.cut(at, mate, until);
            }
        }
        if self.random.in_thousand(settings.wipe) {
            let at = self.pick_instance();
            self.wipe(at);
        }
        let first = usize::from(self.settings.has_hub);
        let group = first + self.random.below(self.settings.groups.len() - first);
        if self.random.in_thousand(settings.scale) && self.electorate(group).is_some() {
            let count = 2 + self.random.below(self.settings.groups[group] - 1);
            self.scale(group, count);
        }
        if self.random.in_thousand(settings.change_mode) {
            self.change_mode(group);
        }
    }

    /// Cuts the target of `-rw` off from some of its replicas, and may change the mode of its group while the
    /// operator cannot promote the remaining one.
    pub(crate) fn estrange_replicas(&mut self) {
        let Some(at) = self.operator.as_ref().and_then(Resource::rw_target) else {
            return;
        };
        let group = self.instances[at].group;
        let mates: Vec<usize> = self.group(group).collect();
        let kept = self.random.pick(&mates);
        for mate in mates.into_iter().filter(|mate| *mate != kept) {
            self.cut(at, mate, self.now_ms + 4_000);
        }
        if self.settings.quorum.is_some_and(|it| it.change_mode > 0) {
            self.change_mode(group);
            self.cut(kept, OPERATOR, self.now_ms + 4_000);
        }
    }

    /// Returns the voters of a group that is in quorum mode, and is meant to stay there.
    fn electorate(&self, group: usize) -> Option<&Electorate> {
        let resource = self.operator.as_ref()?;
        let spec = &resource.groups[group];
        let is_led = !self.witness.groups.get(&group)?.reigns.is_empty();
        let electorate = resource.claims.get(&spec.name)?.electorate.as_ref();
        electorate.filter(|_| spec.is_quorum && is_led)
    }

    /// Whether the data directory with this id was wiped.
    fn is_wiped(&self, id: &InstanceId) -> bool {
        id.as_str() != VACANT && self.instances.iter().all(|one| one.name != *id)
    }

    /// Whether a data directory may lack writes that it has acknowledged.
    fn is_impaired(&self, id: &InstanceId) -> bool {
        let mut instances = self.instances.iter();
        self.is_wiped(id) || instances.any(|one| one.name == *id && one.is_impaired())
    }

    /// Whether every majority keeps a complete copy if this instance loses writes.
    fn is_dispensable(&self, at: usize) -> bool {
        let instance = &self.instances[at];
        let is_lost = |id: &&InstanceId| **id == instance.name || self.is_impaired(id);
        self.electorate(instance.group).is_some_and(|electorate| {
            let voters = electorate.voters();
            let mut sets = voters.sets().chain(self.chartered_sets(instance.group));
            sets.all(|seats| seats.iter().filter(is_lost).count() < majority_of(seats.len()))
        })
    }

    /// Returns the sets of voters in the latest charter of a group, if that is in force.
    fn chartered_sets(&self, group: usize) -> impl Iterator<Item = &Seats> {
        let charter = &self.scrutinies[group].charter;
        charter
            .is_in_force()
            .then(|| charter.voters.sets())
            .into_iter()
            .flatten()
    }

    /// Whether a current or earlier voter in the claim or the charter of a group has this property.
    fn has_voter(&self, group: usize, fits: impl Fn(&InstanceId) -> bool) -> bool {
        let claim = self.operator.as_ref().and_then(|resource| {
            let name = &resource.groups[group].name;
            resource.claims.get(name)
        });
        let voters = claim.and_then(|claim| Some(claim.electorate.as_ref()?.voters()));
        voters.is_some_and(|it| {
            it.sets()
                .chain(self.chartered_sets(group))
                .flatten()
                .any(fits)
        })
    }

    /// Mitigates a power loss that could destroy the last copy of a write. If the logs can be synced first, the voter
    /// loses nothing, but cannot know that; the group then needs all its voters, so none of them may be wiped.
    pub(crate) fn mitigate(&mut self, at: usize, how: Crash) -> Crash {
        let instance = &self.instances[at];
        let is_exposed = self.settings.quorum.is_some() && !self.settings.always;
        if how == Crash::Process || !is_exposed || self.is_hub(at) || self.is_dispensable(at) {
            return how;
        }
        let mut databases = instance.databases();
        if !self.has_voter(instance.group, |id| self.is_wiped(id))
            && databases.all(|one| one.flush_all().is_ok() && one.sync().is_ok())
        {
            Crash::Power
        } else {
            Crash::Process
        }
    }

    pub(crate) fn wipe(&mut self, at: usize) {
        if self.instances[at].store.is_none() || !self.is_dispensable(at) {
            return;
        }
        self.stop(at, Crash::Process);
        self.ledger.power_lost(at);
        self.expected.remove(&at);
        let instance = &mut self.instances[at];
        let starts_ms = instance.starts_ms;
        instance.replace_volume();
        instance.starts_ms = starts_ms;
        self.report.wipes += 1;
        let name = self.name(at);
        self.say(|| format!("{name} has an empty disk"));
    }

    /// Sets the number of instances in the specification of a group.
    pub(crate) fn scale(&mut self, group: usize, count: usize) {
        if let Some(resource) = &mut self.operator {
            resource.edit(group, |spec| spec.replicas = count as u8 - 1);
            self.say(|| format!("group {} is scaled to {count}", group + 1));
        }
    }

    /// Async mode gives up the writes on disks that are lost or removed, so it is chosen only if there are none.
    fn change_mode(&mut self, group: usize) {
        let Some(spec) = self.operator.as_ref().map(|it| &it.groups[group]) else {
            return;
        };
        let is_settled = |it: &Electorate| {
            let mut instances = self.group(group);
            it.earlier.is_empty()
                && instances.all(|at| {
                    self.is_desired(at) == self.has_voter(group, |id| *id == self.name(at))
                })
        };
        let is_whole = self.electorate(group).is_some_and(is_settled)
            && !self.has_voter(group, |id| self.is_impaired(id));
        let is_quorum = !spec.is_quorum;
        if let Some(resource) = self.operator.as_mut().filter(|_| is_quorum || is_whole) {
            resource.edit(group, |spec| spec.is_quorum = is_quorum);
            self.report.mode_changes += 1;
            self.say(|| format!("group {} is a quorum: {is_quorum}", group + 1));
        }
    }
}

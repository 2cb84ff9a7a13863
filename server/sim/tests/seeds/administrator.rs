//! The simulated administrator: planned changes, and the manual repairs of the runbooks.

use crate::call::Command;
use crate::dial::address;
use crate::instance::{Held, Instance, Obstacle};
use crate::world::World;
use tandem_hub::Change;
use tandem_link::FullMode;
use tandem_plan::{Request, RequestKind};
use tandem_proto::{Epoch, ServerId};
use tandem_sim::disk::Crash;

impl World {
    /// Asks for a change that must not disturb clients: a switchover, a cordoned node or a new image.
    pub(crate) fn plan_move(&mut self) {
        let at = self.pick_instance();
        let Some(resource) = &mut self.operator else {
            return;
        };
        let what = match self.random.below(4) {
            0 => {
                resource.pods[at].cordoned_until_ms = self.now_ms + 5_000;
                "cordon"
            }
            1 => {
                for pod in &mut resource.pods {
                    pod.is_outdated = true;
                }
                "new image"
            }
            _ => {
                self.change_master(at, RequestKind::Switchover);
                return;
            }
        };
        self.say(|| format!("{what} at {at}"));
    }

    /// Asks for another master in the group of an instance.
    pub(crate) fn change_master(&mut self, at: usize, kind: RequestKind) {
        let group = self.instances[at].group;
        let able = self.group(group).filter(|mate| {
            let mate = &self.instances[*mate];
            !mate.identity.is_writer() && mate.obstacle().is_none()
        });
        let able: Vec<usize> = able.collect();
        if able.is_empty() || self.is_leaving(group) {
            return;
        }
        let chosen = self.random.pick(&able);
        let name = self.name(chosen);
        self.say(|| format!("{kind:?} to {name}"));
        if let Some(resource) = &mut self.operator {
            let name = &resource.pods[chosen].name;
            let text = format!("{}={name}", name.group());
            resource.requests = vec![Request { kind, text }];
        } else if self.master_of(group).is_some_and(|master| master != chosen) {
            self.transfer(group, chosen);
        }
    }

    /// `TRANSFER`: the hub makes a replica of a member its master.
    fn transfer(&mut self, group: usize, chosen: usize) {
        if !self.can_reach(chosen, chosen) {
            return;
        }
        if let Some(hub) = &mut self.hub {
            let id = ServerId(group as u32 + 1);
            let target = address(chosen);
            let applied = hub.registry.apply(&Change::Transfer { id, target });
            applied.expect("a replica of a member can become its primary");
            hub.masters.insert(group, chosen);
        }
    }

    /// Promotes an instance above all epochs of its group.
    fn promote_by_hand(&mut self, at: usize) -> bool {
        let mates = self.group(self.instances[at].group);
        let epochs = mates.map(|mate| self.instances[mate].identity.epoch());
        self.become_writer(at, epochs.max().unwrap_or(Epoch::NONE).next())
            .is_ok()
    }

    /// `SLAVEOF host port FORCE`: an instance of the last group discards its data for that of its only source.
    pub(crate) fn overwrite(&mut self) {
        let (at, group) = (
            self.random.below(self.instances.len()),
            self.settings.groups.len() - 1,
        );
        let peers = (0..group).filter(|other| self.settings.shape.has(group, *other));
        if self.instances[at].group != group || peers.count() != 1 || self.settings.remove > 0 {
            return;
        }
        let source = self.instances[at].dials.keys().next().copied();
        if source.is_some_and(|source| self.request_resync(at, source, FullMode::Overwrite).is_ok())
        {
            self.ledger.excuse(self.instances[at].identity.server_id());
            self.report.overwrites += 1;
            self.say(|| format!("{at} discards its data"));
        }
    }

    /// Repairs what neither the operator nor the hub repairs by itself. A quorum has to recover without help.
    pub(crate) fn repair(&mut self) {
        if self.settings.quorum.is_some() {
            return;
        }
        for at in 0..self.instances.len() {
            let obstacle = self.instances[at].obstacle();
            if obstacle == Some(Obstacle::Poisoned) && self.hub.is_some() {
                self.stop(at, Crash::Process);
            } else if self.has_lost_only_copy(at) || self.has_no_source(at) {
                self.rebuild(at);
            } else if let Some(master) = self.master_of(self.instances[at].group) {
                self.restore_role(at, master);
            }
        }
    }

    /// Gives an instance of a member of the hub its role. The hub knows only present and former masters.
    fn restore_role(&mut self, at: usize, master: usize) {
        let (own, theirs) = (&self.instances[at], &self.instances[master]);
        if self.is_leaving(own.group) && !self.is_returning(own.group) {
            return;
        }
        if at == master {
            let mut mates = self.group(own.group).map(|mate| &self.instances[mate]);
            let is_outdated = mates.any(|mate| mate.identity.epoch() > own.identity.epoch());
            if !own.identity.is_writer() || is_outdated {
                self.promote_by_hand(at);
            }
        } else if theirs.own().is_some() && !own.identity.follows(master) {
            let epoch = theirs.identity.epoch();
            let primary = master;
            self.call((master, at), vec![Command::Follow { epoch, primary }], 0);
        }
    }

    /// Whether damage has destroyed a record of an instance's own group that no other instance holds.
    fn has_lost_only_copy(&self, at: usize) -> bool {
        let instance = &self.instances[at];
        let are_up = self.instances.iter().all(|one| one.store.is_some());
        if !instance.is_damaged || !are_up || instance.obstacle() != Some(Obstacle::Holes) {
            return false;
        }
        let all: Vec<Held> = self.instances.iter().map(Instance::held).collect();
        all[at].iter().any(|(key, row)| {
            let rows = || all.iter().filter_map(|held| held.get(key));
            let is_nowhere = |&(_, last): &(u64, u64)| !rows().any(|row| row.covers(last));
            key.1.server_id == instance.identity.server_id() && row.holes.iter().any(is_nowhere)
        })
    }

    /// Whether an instance is incomplete, and gets no link because no instance of its group can be promoted.
    fn has_no_source(&self, at: usize) -> bool {
        self.group(self.instances[at].group).all(|mate| {
            let mate = &self.instances[mate];
            let is_incomplete = matches!(
                mate.obstacle(),
                Some(Obstacle::Holes | Obstacle::Unfinished)
            );
            is_incomplete && !mate.identity.is_writer()
        })
    }

    /// Replaces the volume of an instance. The writes of its group may be lost.
    fn rebuild(&mut self, at: usize) {
        self.stop(at, Crash::Process);
        self.ledger.excuse(self.instances[at].identity.server_id());
        self.instances[at].replace_volume();
        self.report.rebuilds += 1;
        let name = self.name(at);
        self.say(|| format!("{name} is rebuilt, because nothing can repair it"));
    }
}

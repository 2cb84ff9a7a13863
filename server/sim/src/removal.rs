//! Groups that leave the data set around a hub, and come back later: with their old volumes, which the hub
//! refuses, and then with empty ones.

use crate::disk::Crash;
use crate::leaver::{Leaver, Stage};
use crate::link::Link;
use crate::operator::holds_more;
use crate::world::World;
use std::collections::BTreeMap;
use tandem_link::Place;

impl World {
    /// A group other than the hub begins to leave, if none does.
    pub(crate) fn remove_group(&mut self) {
        let others = self.writers.len() - 1;
        if self.leaver.is_none() {
            let (group, stage) = (1 + self.random.below(others), Stage::Leaving);
            self.leaver = Some(Leaver { group, stage });
            self.say(|| format!("group {} leaves", group + 1));
        }
    }

    /// Whether clients of a group are gone because it leaves.
    pub(crate) fn is_leaving(&self, group: usize) -> bool {
        self.leaver.is_some_and(|leaver| leaver.group == group)
    }

    /// Whether a link is one of a group that leaves.
    pub(crate) fn is_leaving_at(&self, link: &Link) -> bool {
        let mut ends = [link.receiver, link.source].into_iter();
        ends.any(|at| self.is_leaving(self.instances[at].group))
    }

    /// Whether a group is no part of the data set now.
    pub(crate) fn is_removed(&self, group: usize) -> bool {
        let has_left = |leaver: Leaver| matches!(leaver.stage, Stage::Removed(_));
        self.is_leaving(group) && self.leaver.is_some_and(has_left)
    }

    /// Carries the removal on.
    pub(crate) fn tend_leaver(&mut self) {
        let Some(Leaver { group, stage }) = self.leaver else {
            return;
        };
        let (id, hub) = (group as u32 + 1, self.writers[0]);
        let stage = match stage {
            Stage::Leaving if self.remove_member(group, hub) => {
                self.members.retain(|member| *member != id);
                self.report.removals += 1;
                self.say(|| format!("group {id} is removed"));
                Stage::Removed(self.now_ms + self.random.below(2_000) as u64)
            }
            Stage::Removed(until) if self.is_healing || self.now_ms >= until => {
                self.members.push(id);
                self.say(|| format!("group {id} returns"));
                Stage::Returning
            }
            Stage::Returning if self.is_let_in(group, hub) => {
                // Messages in flight were sent while the group was not in the data set.
                self.end_links_of(group);
                self.leaver = None;
                return;
            }
            Stage::Refused => {
                self.begin_again(group);
                Stage::Returning
            }
            stage => stage,
        };
        self.leaver = Some(Leaver { group, stage });
    }

    /// Ends the links of a group with others.
    fn end_links_of(&mut self, group: usize) {
        let is_of_it = |at: usize| self.instances[at].group == group;
        self.links
            .retain(|link| is_of_it(link.receiver) == is_of_it(link.source));
    }

    /// Whether the hub holds durably all that any instance of a group holds.
    fn has_handed_over(&self, group: usize, hub: usize) -> bool {
        let hub = &self.instances[hub];
        let held = hub.held();
        let mut instances = self.instances.iter().filter(|one| one.group == group);
        hub.obstacle().is_none()
            && instances.all(|one| one.obstacle().is_none() && !holds_more(&one.held(), &held))
            && hub.databases().all(|one| one.sync().is_ok())
    }

    /// Has the hub remove a group from which it holds everything; false: later.
    fn remove_member(&mut self, group: usize, hub: usize) -> bool {
        if !self.has_handed_over(group, hub) {
            return false;
        }
        // It must not get the record that tells it from others.
        self.end_links_of(group);
        let hub = &self.instances[hub];
        let mut behind = BTreeMap::new();
        for database in hub.databases() {
            if database
                .append_heartbeat(hub.now(self.now_ms), false, &[])
                .is_err()
            {
                return false;
            }
            behind.insert(database.number, Place::of(database));
        }
        let reservations = &hub.endpoint.reservations;
        reservations.remove_member(group as u32 + 1, behind);
        true
    }

    /// Whether a group that returns has got data from the hub: clients may come back.
    fn is_let_in(&self, group: usize, hub: usize) -> bool {
        let (hub, writer) = (&self.instances[hub], &self.instances[self.writers[group]]);
        let histories = writer.databases().map(|one| {
            let commit = one.commit();
            let history = &commit.history;
            (one.number, history.origins.clone(), history.vv.clone())
        });
        let histories: Vec<_> = histories.collect();
        let held = histories
            .iter()
            .map(|(number, origins, vv)| (*number, origins, vv));
        let reservations = &hub.endpoint.reservations;
        hub.store.is_some()
            && writer.obstacle().is_none()
            && !holds_more(&hub.held(), &writer.held())
            && reservations.check_removed(group as u32 + 1, held).is_ok()
    }

    /// The hub refuses a group that was removed.
    pub(crate) fn refuse_leaver(&mut self) {
        if let Some(leaver) = &mut self.leaver
            && leaver.stage == Stage::Returning
        {
            leaver.stage = Stage::Refused;
        }
    }

    /// A group takes part again with empty volumes in place of the old ones.
    fn begin_again(&mut self, group: usize) {
        for at in 0..self.instances.len() {
            if self.instances[at].group == group {
                self.stop(at, Crash::Process);
                self.expected.remove(&at);
                self.instances[at].replace_volume();
            }
        }
        self.say(|| format!("group {} begins again", group + 1));
    }
}

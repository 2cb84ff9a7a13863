//! The faults and changes that put elections to the test.

use crate::scrutiny::Scrutiny;
use crate::tracker::Tracker;
use crate::world::World;

/// A kind of connection between two instances.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Channel {
    Links,
    Calls,
}

impl World {
    pub(crate) fn stir_unrest(&mut self) {
        let Some(settings) = self.settings.elections else {
            return;
        };
        if settings.is_updated && !std::mem::replace(&mut self.has_begun_update, true) {
            self.update_image();
        }
        if self.random.in_thousand(settings.absence) {
            let until = self.now_ms + self.random.pick(&[2_000, 5_000, 60_000]);
            self.dismiss_operator(until);
        }
        if self.random.in_thousand(settings.bad_link) {
            self.spoil_link();
        }
        if self.random.in_thousand(settings.terminate) {
            let at = self.pick_instance();
            self.terminate(at);
        }
        if self.random.in_thousand(settings.pause_failover) {
            let is_paused = self.random.below(2) == 0;
            self.pause_failover(is_paused);
        }
    }

    /// Begins a rolling update of all pods.
    pub(crate) fn update_image(&mut self) {
        for pod in self.operator.iter_mut().flat_map(|it| &mut it.pods) {
            pod.is_outdated = true;
        }
        self.say(|| "the image has changed".to_owned());
    }

    pub(crate) fn dismiss_operator(&mut self, until: u64) {
        self.absent_until_ms = Some(until);
        self.say(|| format!("the operator is absent until {until}"));
    }

    /// Restarts containers while the operator is absent, as the kubelet does. The next operator does not start while an
    /// election is due, or it would hide that none takes place.
    pub(crate) fn await_operator(&mut self, until: u64) {
        let Some(resource) = &mut self.operator else {
            return;
        };
        resource.last_plan = None;
        resource.restart_exited(self.now_ms);
        let is_over = self.is_healing || self.now_ms >= until;
        if is_over && !self.scrutinies.iter().any(Scrutiny::is_election_due) {
            resource.tracker = Tracker::new(self.instances.len(), self.now_ms);
            self.absent_until_ms = None;
            self.say(|| "an operator returns".to_owned());
        }
    }

    /// Cuts two instances of a group apart, or lets only one of them connect to the other.
    fn spoil_link(&mut self) {
        let at = self.pick_instance();
        let mates: Vec<usize> = self.group(self.instances[at].group).collect();
        let mate = self.random.pick(&mates);
        let until = self.now_ms + self.random.below(8_000) as u64;
        match self
            .random
            .pick(&[None, Some((at, mate)), Some((mate, at))])
        {
            None => self.cut(at, mate, until),
            Some((from, to)) => {
                self.jam(Channel::Links, from, to, until);
                self.jam(Channel::Calls, from, to, until);
            }
        }
    }

    /// Silences the connections of one kind that `from` opens to `to`.
    pub(crate) fn jam(&mut self, channel: Channel, from: usize, to: usize, until: u64) {
        if from == to {
            return;
        }
        self.jams.insert((channel, from, to), until);
        if channel == Channel::Links {
            self.links
                .retain(|link| (link.receiver, link.source) != (from, to));
        }
        self.say(|| format!("no {channel:?} from {from} to {to} until {until}"));
    }

    /// Ends all cuts and jams.
    pub(crate) fn heal(&mut self) {
        self.cuts.clear();
        self.jams.clear();
    }

    pub(crate) fn is_blocked(&self, channel: Channel, from: usize, to: usize) -> bool {
        self.is_cut(from, to) || self.jams.contains_key(&(channel, from, to))
    }

    pub(crate) fn is_connected(&self, from: usize, to: usize) -> bool {
        !self.is_blocked(Channel::Links, from, to) && !self.is_blocked(Channel::Calls, from, to)
    }

    /// Sends SIGTERM to a process.
    pub(crate) fn terminate(&mut self, at: usize) {
        if self.can_reach(at, at) {
            self.instances[at].terminated_ms.get_or_insert(self.now_ms);
            self.say(|| format!("SIGTERM at {at}"));
        }
    }

    /// Sets `spec.maintenance.pauseFailover`.
    pub(crate) fn pause_failover(&mut self, is_paused: bool) {
        if let Some(resource) = &mut self.operator
            && resource.fleet.maintenance.pause_failover != is_paused
        {
            resource.fleet.maintenance.pause_failover = is_paused;
            resource.last_plan = None;
            self.say(|| format!("failover is paused: {is_paused}"));
        }
    }
}

//! Withholds the replies of groups in quorum mode, and checks the guarantees of that mode:
//!
//! - A record that a reply has shown, or that another group has received, is held by every later leader and at the end.
//! - A reply of a leader reflects all such records from before its command.
//! - The records that a leader lacked at its start never return, so that the history of a group is linear.
//! - A planned change of the leader leaves no write in doubt.
//! - An instance that has discarded records has the same data as another one with the same records.

use crate::failure::Failure;
use crate::witness::{Records, Reign, Withheld};
use crate::workload;
use crate::world::World;
use tandem_link::quorum::{Barrier, Gate, LEASE_MS, Passage};
use tandem_merge::Origin;
use tandem_proto::status::quorum::Term;

impl World {
    fn records(&self, at: usize) -> Records {
        Records::of(&self.instances[at].held()).shown_by(&self.instances[at])
    }

    /// Notes that a leader is established.
    pub(crate) fn note_leader(&mut self, at: usize, term: Term) {
        let (name, inherited) = (self.name(at), self.records(at));
        self.say(|| format!("{name} leads term {term}"));
        let instance = &self.instances[at];
        let origin = instance.own().expect("it has begun to write");
        let reigns = &mut self
            .witness
            .groups
            .entry(instance.group)
            .or_default()
            .reigns;
        let former = reigns.values().next_back().map(|reign| reign.origin);
        let is_other =
            former.is_some_and(|former| !instance.identity.lives.borrow().contains(&former));
        self.report.failovers += u64::from(is_other);
        self.report.resumptions += u64::from(term.round > 0);
        reigns.insert(term, Reign { origin, inherited });
    }

    /// Runs a read on any instance, or takes an id from a leader.
    pub(crate) fn read_or_take_id(&mut self, at: usize, may_write: bool) -> Result<(), Failure> {
        let (instance, now_ms) = (&self.instances[at], self.now_ms);
        let mut id = None;
        if may_write && self.random.below(2) == 0 {
            let served = workload::request(instance, "INCR direct-id", now_ms, &mut self.random)?;
            id = served.map(|(id, _)| id);
        }
        self.withhold(at, id.is_some(), id);
        Ok(())
    }

    /// Sets the barrier for a command that has just run. Returns `None` in Async mode.
    pub(crate) fn withhold(
        &mut self,
        at: usize,
        has_written: bool,
        id: Option<i64>,
    ) -> Option<Barrier> {
        let (instance, uptime_ms) = (&self.instances[at], self.uptime_ms(at));
        if instance.store.is_none() || !instance.quorum().is_member() {
            return None;
        }
        let barrier = Barrier::new(instance.store(), instance.quorum().generation(), uptime_ms);
        let shown = self.records(at);
        // A clock that stands still extends the lease. Writes do not depend on it.
        let is_excused = !has_written && uptime_ms < instance.thawed_ms + LEASE_MS;
        let is_current = instance.identity.is_writer() && !is_excused;
        let chronicle = self.witness.groups.get(&instance.group);
        let missed = chronicle.filter(|_| is_current);
        let is_logged = |origin: Origin| {
            origin.server_id == instance.identity.server_id() || !self.witness.merged.contains(&at)
        };
        let reply = Withheld {
            barrier: barrier.clone(),
            missed: missed
                .and_then(|chronicle| chronicle.shown.clone().shown_by(instance).beyond(&shown)),
            shown: shown.only(is_logged),
            writes: self.ledger.take_waiting(at),
            id,
        };
        self.witness
            .withheld
            .entry(at)
            .or_default()
            .push_back(reply);
        Some(barrier)
    }

    /// Releases the replies whose barriers have opened.
    pub(crate) fn release(&mut self, at: usize) -> Result<(), Failure> {
        let (instance, witness) = (&self.instances[at], &mut self.witness);
        let Some(replies) = witness.withheld.get_mut(&at) else {
            return Ok(());
        };
        let passage = |reply: &Withheld| instance.passage(&reply.barrier);
        while let Some(reply) = replies.pop_front_if(|it| passage(it) != Passage::Pending) {
            if passage(&reply) == Passage::Void {
                if self.settings.is_calm && !reply.writes.is_empty() {
                    return Err(Failure::new("uncertain write", instance.name.as_str()));
                }
                self.report.uncertain += 1;
                continue;
            }
            if let Some(missed) = reply.missed {
                let text = format!("{} has answered without {missed}", instance.name);
                return Err(Failure::new("stale reply", text));
            }
            let is_repeated = reply.id.is_some_and(|id| !witness.ids.insert(id));
            if is_repeated && self.settings.has_unique_ids() {
                let text = format!("{} has handed out {:?} again", instance.name, reply.id);
                return Err(Failure::new("duplicate id", text));
            }
            let chronicle = witness.groups.entry(instance.group).or_default();
            chronicle.shown.add(&reply.shown);
            self.ledger.acknowledge(reply.writes);
            self.report.released += 1;
        }
        Ok(())
    }

    /// Checks the latest leader of each group, and the instances that have discarded records.
    pub(crate) fn check_leaders(&mut self) -> Result<(), Failure> {
        // Only writers receive from other groups.
        let writers = self.instances.iter().enumerate();
        let writers = writers.filter(|(_, one)| one.identity.is_writer());
        let writers: Vec<_> = writers.map(|(at, _)| (at, self.records(at))).collect();
        for (at, records) in &writers {
            let own = self.instances[*at].group;
            let others = self.witness.groups.iter_mut();
            for (_, chronicle) in others.filter(|(group, _)| **group != own) {
                let is_led = |origin| chronicle.reigns.values().any(|it| it.origin == origin);
                let received = records.clone().only(is_led);
                chronicle.shown.add(&received);
            }
        }
        for (at, records) in &writers {
            let instance = &self.instances[*at];
            let chronicle = self.witness.groups.get(&instance.group);
            let latest = chronicle.and_then(|it| it.reigns.values().next_back());
            if latest.is_some_and(|reign| instance.own() == Some(reign.origin)) {
                self.check_chronicle(*at, instance.group, records)?;
            }
        }
        for at in self.witness.rewound.clone() {
            self.compare_rewound(at)?;
        }
        Ok(())
    }

    /// Whether an instance writes, and in quorum mode, no later leader has replaced it.
    pub(crate) fn is_latest_writer(&self, at: usize) -> bool {
        let instance = &self.instances[at];
        let chronicle = self.witness.groups.get(&instance.group);
        let latest = chronicle.and_then(|it| it.reigns.values().next_back());
        instance
            .own()
            .is_some_and(|own| latest.map_or(!instance.is_voter(), |it| it.origin == own))
    }

    /// Checks the final state against the history of all groups.
    pub(crate) fn check_chronicles(&self) -> Result<(), Failure> {
        let (records, mut groups) = (self.records(0), self.witness.groups.keys());
        groups.try_for_each(|group| self.check_chronicle(0, *group, &records))
    }

    fn check_chronicle(&self, at: usize, group: usize, records: &Records) -> Result<(), Failure> {
        let (chronicle, name) = (&self.witness.groups[&group], &self.instances[at].name);
        if let Some(lost) = chronicle
            .shown
            .clone()
            .shown_by(&self.instances[at])
            .beyond(records)
        {
            let text = format!("{name} lacks {lost}");
            return Err(Failure::new("shown record lost", text));
        }
        for (term, reign) in &chronicle.reigns {
            let earlier = || chronicle.reigns.range(..term);
            let is_earlier = |origin| earlier().any(|(_, it)| it.origin == origin);
            if let Some(extra) = records.clone().only(is_earlier).beyond(&reign.inherited) {
                let text = format!("{name} has {extra}, which the leader of term {term} lacked");
                return Err(Failure::new("concurrent records", text));
            }
        }
        Ok(())
    }

    fn compare_rewound(&mut self, at: usize) -> Result<(), Failure> {
        let (instance, held) = (&self.instances[at], self.instances[at].held());
        let is_twin = |other: &usize| {
            let twin = &self.instances[*other];
            *other != at
                && twin.obstacle().is_none()
                && twin.databases().count() == instance.databases().count()
                && twin.held() == held
        };
        let twin = self.group(instance.group).find(is_twin);
        if let Some(twin) = twin.filter(|_| instance.obstacle().is_none()) {
            if self.digest(at)? != self.digest(twin)? {
                let text = format!("{} differs from {}", instance.name, self.name(twin));
                return Err(Failure::new("divergence after a rewind", text));
            }
            self.witness.rewound.remove(&at);
        }
        Ok(())
    }

    /// Returns whether an instance runs new commands.
    pub(crate) fn gate(&self, at: usize) -> Gate {
        self.instances[at].gate(self.now_ms)
    }
}

//! The sequences of faults. Each starts from a group that has recovered, and wipes at most one disk.

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use fastrand::Rng;

use super::clients::Clients;
use super::fault::{Direction, Fault};
use super::runtime::{Absence, Group, Peer, REPLICAS, Runtime};
use crate::client::wait_for;

const POLL_PAUSE: Duration = Duration::from_millis(20);

/// The parts of a round that a fault acts on.
pub(super) struct Scene<'a> {
    pub(super) runtime: &'a mut dyn Runtime,
    pub(super) group: &'a Group,
    pub(super) clients: &'a Clients,
    pub(super) random: &'a mut Rng,
    pub(super) absence: Option<Absence>,
}

/// Calls a method of the runtime, and notes that in the history.
macro_rules! inject {
    ($scene:ident.$method:ident($($argument:expr),*)) => {{
        let arguments: &[String] = &[$(format!("{:?}", $argument)),*];
        $scene.clients.history().note(format!("{} {}", stringify!($method), arguments.join(" ")));
        $scene.runtime.$method($($argument),*)
    }};
}

impl Scene<'_> {
    /// Injects the faults and heals them. The group may still have to recover.
    pub(super) fn play(&mut self, fault: Fault) -> Result<()> {
        let played = if fault.needs_operator() {
            self.break_group(fault)
        } else {
            if self.absence.is_some() {
                let service = self.runtime.service();
                service.wait_until_electing(self.runtime.recovery_limit())?;
            }
            self.unattended(|scene| scene.break_group(fault))
        };
        played.and(inject!(self.heal()))
    }

    /// Plays a part of the round without the operator, if the round has an absence.
    fn unattended(&mut self, part: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let Some(absence) = self.absence else {
            return part(self);
        };
        self.clients.bypass_service(true);
        inject!(self.remove_operator(absence))?;
        let played = part(self);
        inject!(self.restore_operator(absence))?;
        self.clients.bypass_service(false);
        played
    }

    /// Takes the operator away in the middle of its work, for about as long as an election takes.
    fn distract_operator(&mut self) -> Result<()> {
        self.unattended(|scene| {
            scene.wait_a_moment();
            Ok(())
        })
    }

    fn break_group(&mut self, fault: Fault) -> Result<()> {
        let (group, first) = (self.group, self.random.usize(..REPLICAS));
        let primary = group.primary.as_str();
        let [one, other] = [first, 1 - first].map(|at| group.replicas[at].as_str());
        let everyone = [Peer::Replica(one), Peer::Replica(other), Peer::Operator];
        let replicas = &everyone[..REPLICAS];
        match fault {
            Fault::KillPrimary => inject!(self.kill(primary))?,
            Fault::KillMajority => {
                let count = self.random.usize(2..=3);
                for name in [one, primary, other].into_iter().take(count) {
                    inject!(self.kill(name))?;
                }
            }
            Fault::PausePrimary => inject!(self.pause(primary))?,
            Fault::WipeUnreplicatedPrimary => {
                inject!(self.pause(one))?;
                inject!(self.pause(other))?;
                self.wait_a_moment();
                inject!(self.wipe(primary))?;
                inject!(self.heal())?;
            }
            Fault::WipePrimaryAndPromoteLaggard => {
                group.set_priority(other, "0")?;
                self.leave_behind(one)?;
                inject!(self.wipe(primary))?;
                self.wait_for_successor(self.runtime.recovery_limit())?;
                return group.set_priority(other, "100");
            }
            Fault::WipePrimaryAndHideWrites => {
                self.leave_behind(one)?;
                inject!(self.pause(other))?;
                inject!(self.wipe(primary))?;
                sleep(self.runtime.failover_time());
                inject!(self.heal())?;
            }
            Fault::WipeReplica => {
                self.leave_behind(one)?;
                inject!(self.pause(primary))?;
                inject!(self.wipe(other))?;
                sleep(self.runtime.failover_time());
                inject!(self.kill(primary))?;
                inject!(self.heal())?;
            }
            Fault::Isolate(direction) => inject!(self.cut(primary, &everyone, direction))?,
            Fault::IsolateIdle => {
                self.clients.hold_writes()?;
                inject!(self.cut(primary, &everyone, Direction::Both))?;
            }
            Fault::CutMinority => {
                self.clients.hold_writes()?;
                let peers = [Peer::Replica(one), Peer::Operator];
                inject!(self.cut(primary, &peers, Direction::Both))?;
                // Such a primary normally stays, but a busy machine may cause an election.
                if self
                    .wait_for_successor(2 * self.runtime.failover_time())
                    .is_err()
                {
                    inject!(self.heal())?;
                }
                self.clients.resume_writes();
                return self.clients.wait_for_progress();
            }
            Fault::CutReplicas => inject!(self.cut(primary, replicas, Direction::Incoming))?,
            Fault::Scale => return self.scale([primary, one, other]),
            Fault::Switchover => inject!(self.switch_over(primary))?,
            Fault::InterruptOperator => {
                inject!(self.kill(primary))?;
                self.wait_a_moment();
                inject!(self.interrupt_operator())?;
            }
            Fault::PowerCutPrimary | Fault::PowerCutAtRest | Fault::PowerCutAll => {
                self.cut_power(fault, [primary, one, other])?;
            }
        }
        if fault.needs_operator() {
            self.wait_a_moment();
            self.distract_operator()?;
        }
        self.wait_for_successor(self.runtime.recovery_limit())?;
        self.clients.resume_writes();
        self.clients.wait_for_progress()
    }

    /// `names` begins with the primary.
    fn cut_power(&mut self, fault: Fault, names: [&str; 3]) -> Result<()> {
        if fault == Fault::PowerCutPrimary {
            return inject!(self.cut_power(&names[..1], None::<&str>));
        }
        if fault == Fault::PowerCutAtRest {
            self.clients.hold_writes()?;
            self.runtime.wait_for_rest()?;
        }
        let wiped = self.random.choice(names);
        inject!(self.cut_power(&names, wiped))
    }

    /// Cuts a replica off, and lets the primary commit writes without it.
    fn leave_behind(&mut self, replica: &str) -> Result<()> {
        let (primary, peers) = (self.group.primary.as_str(), [Peer::Replica(replica)]);
        inject!(self.cut(primary, &peers, Direction::Outgoing))?;
        self.clients.wait_for_progress()
    }

    /// Kills only instances that stay, which are those from before.
    fn scale(&mut self, staying: [&str; 3]) -> Result<()> {
        for replicas in [2 * REPLICAS, REPLICAS] {
            inject!(self.scale(replicas))?;
            sleep(self.runtime.failover_time().mul_f64(self.random.f64()));
            let victim = staying[self.random.usize(..staying.len())];
            inject!(self.kill(victim))?;
            self.distract_operator()?;
            Group::recovered(self.runtime, replicas)?;
            self.clients.wait_for_progress()?;
        }
        Ok(())
    }

    /// Waits for a random part of the time that a failover takes.
    fn wait_a_moment(&mut self) {
        let share = self.random.f64() * self.random.f64();
        sleep(self.runtime.failover_time().mul_f64(share));
    }

    fn wait_for_successor(&self, limit: Duration) -> Result<()> {
        wait_for("a new primary behind -rw", limit, || {
            sleep(POLL_PAUSE);
            let mut entrances = vec![self.runtime.service()];
            if self.clients.bypasses_service() {
                entrances.clone_from(&self.group.rw_ports);
            }
            let is_found = entrances.into_iter().any(|it| self.group.has_successor(it));
            Ok(is_found.then_some(()))
        })?;
        self.clients.history().note("-rw leads to a new primary");
        Ok(())
    }
}

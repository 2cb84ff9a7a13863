//! Starts and ends the process of an instance.

use crate::checker::elements;
use crate::failure::Failure;
use crate::instance::Obstacle;
use crate::world::World;
use tandem_link::role::{Role, StoredRole, known_epoch};
use tandem_proto::Epoch;
use tandem_sim::disk::Crash;

impl World {
    /// Starts an instance if it is due, and resumes its role as a writer.
    pub(crate) fn supervise(&mut self, at: usize) -> Result<(), Failure> {
        if self.may_exit(at) {
            self.shut_down(at);
        }
        let instance = &self.instances[at];
        let is_wanted = self.operator.as_ref().is_none_or(|one| one.runs(at));
        if instance.store.is_none() && self.now_ms >= instance.starts_ms && is_wanted {
            self.start(at)?;
        }
        let instance = &self.instances[at];
        // The leader of a quorum needs its voters; see `tend_quorum`.
        let is_able =
            instance.obstacle().is_none() && instance.pause.is_none() && !instance.is_voter();
        if is_able && instance.role.role() == Role::Suspended {
            self.resume(at);
        }
        Ok(())
    }

    /// Continues as a writer after a start or a repair, unless a reachable instance knows a higher epoch.
    fn resume(&mut self, at: usize) {
        let identity = &self.instances[at].identity;
        let epoch = identity.epoch().max(Epoch::FIRST);
        let asked = self.known_to(at).into_iter();
        let asked = asked.filter(|other| self.can_reach(at, *other));
        let known = asked.map(|other| known_epoch(&self.status(other), identity.server_id()));
        if let Some(claimed) = known.max().filter(|claimed| *claimed > epoch) {
            self.instances[at].demote(Some(claimed));
        } else {
            self.instances[at]
                .identity
                .appointment
                .get_mut()
                .reclaim(epoch);
            let resumed = self.become_writer(at, epoch);
            let name = self.name(at);
            self.say(|| format!("{name} resumes epoch {epoch}: {resumed:?}"));
        }
    }

    /// Starts a process. One whose log cannot be read after damage begins with an empty volume.
    pub(crate) fn start(&mut self, at: usize) -> Result<(), Failure> {
        let instance = &mut self.instances[at];
        // Ignore failures from before this start.
        let _before = instance.disk.has_failed();
        let reports = match instance.start(self.now_ms, &mut self.random) {
            Ok(report) => report,
            Err(_) if instance.disk.has_failed() => {
                // The disk has failed. The next start tries again.
                instance.starts_ms = self.now_ms + 50;
                return Ok(());
            }
            Err(_) if instance.is_damaged => {
                instance.replace_volume();
                instance.start(self.now_ms, &mut self.random)?
            }
            Err(failure) => return Err(failure),
        };
        self.take_boot_role(at);
        self.start_elector(at);
        let instance = &self.instances[at];
        for report in &reports {
            if !report.corruptions.is_empty() && !instance.is_damaged {
                let text = format!("{}: {:?}", instance.name, report.corruptions);
                return Err(Failure::new("corruption out of nothing", text));
            }
        }
        self.ledger.restarted(at, |number, life, element| {
            let mut databases = instance.databases().filter(|one| one.number == number);
            databases.any(|one| elements(one, life).is_ok_and(|found| found.contains(&element)))
        });
        let name = instance.name.clone();
        let torn: u64 = reports.iter().map(|report| report.torn_bytes).sum();
        let obstacle = instance.obstacle();
        self.report.starts += 1;
        self.report.holes += u64::from(obstacle == Some(Obstacle::Holes));
        self.say(|| format!("{name} starts, torn {torn}, {obstacle:?}"));
        if let Some((held, digest)) = self.expected.remove(&at) {
            let (now_held, now_digest) = (self.instances[at].held(), self.digest(at)?);
            if now_held != held || now_digest != digest {
                let text = format!(
                    "{name}: held {held:?}, now {now_held:?}; digest equal: {}",
                    digest == now_digest
                );
                return Err(Failure::new("restart", text));
            }
        }
        Ok(())
    }

    /// Pods and hub nodes start without a role, except voters that resume it. A member of a hub keeps its role, or
    /// takes the configured one.
    fn take_boot_role(&mut self, at: usize) {
        if let Some(operator) = &mut self.operator {
            operator.started(at, self.now_ms);
        }
        let master = self.master_of(self.instances[at].group);
        let resumes =
            self.settings.quorum.is_some_and(|it| it.resumes) && self.instances[at].is_voter();
        let instance = &mut self.instances[at];
        match master {
            None if resumes => {}
            None => instance.boot_as(StoredRole::Waiting),
            Some(_) if instance.identity.epoch() > Epoch::NONE => {}
            Some(master) if master == at => instance.boot_as(StoredRole::Writer),
            Some(master) => {
                instance.identity.primary = master;
                instance.boot_as(StoredRole::Replica);
            }
        }
    }

    /// Ends a process. It takes a while until it can start again.
    pub(crate) fn stop(&mut self, at: usize, how: Crash) {
        let how = self.mitigate(at, how);
        self.witness.withheld.remove(&at);
        self.links.retain_mut(|link| {
            if link.receiver == at && how == Crash::Process {
                link.close();
            }
            link.source != at && (link.receiver != at || link.is_closed())
        });
        let reset_ms = (how == Crash::Process).then_some(self.now_ms);
        self.calls.end(at, reset_ms);
        self.network.end(at, reset_ms);
        if let Some(operator) = &mut self.operator {
            operator.ended(at, how, self.now_ms);
        }
        if let Some(hub) = &mut self.hub {
            hub.ended(at);
        }
        let pause = self.random.below(1_500) as u64;
        let instance = &mut self.instances[at];
        instance.stop(how, &mut self.random);
        instance.starts_ms = self.now_ms + pause;
        let name = instance.name.clone();
        match how {
            Crash::Process => self.ledger.process_died(at),
            Crash::Power => self.ledger.power_lost(at),
        }
        self.say(|| format!("{name} stops by {how:?}"));
    }

    /// Shuts a process down cleanly. Its clients are disconnected between two commands.
    pub(crate) fn shut_down(&mut self, at: usize) {
        let instance = &self.instances[at];
        if instance.pause.is_none() {
            // On a full disk, the sync may fail.
            let unsynced = instance.databases().filter(|one| one.sync().is_err());
            if unsynced.count() == 0 && instance.store.is_some() {
                // After a failure, the next start assumes a crash.
                drop(instance.quorum().close());
            }
            if let Some(electing) = &instance.electing {
                // The next process can do without this file.
                drop(instance.memory_file().store(&electing.elector.memory()));
            }
            self.observe(at);
            self.network.close(at, self.now_ms);
        }
        self.stop(at, Crash::Process);
    }

    /// Ends processes that have died between two writes.
    pub(crate) fn end_dead(&mut self) {
        for at in 0..self.instances.len() {
            if self.instances[at].disk.has_died() {
                let how = self.random.pick(&[Crash::Process, Crash::Power]);
                self.expected.remove(&at);
                self.report.deaths += 1;
                self.stop(at, how);
            }
        }
    }
}

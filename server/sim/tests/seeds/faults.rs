//! Fault injection: crashes, partitions, pauses, full and failing disks, damage, and clock jumps.

use crate::call::OPERATOR;
use crate::failure::Failure;
use crate::instance::Pause;
use crate::network::CLIENTS;
use crate::resource::Resource;
use crate::tracker::Tracker;
use crate::world::World;
use std::sync::Arc;
use tandem_plan::RequestKind;
use tandem_proto::StoredDatabase;
use tandem_sim::disk::Crash;
use tandem_store::Database;

impl World {
    /// Injects the random faults of one step.
    pub(crate) fn fault(&mut self) -> Result<(), Failure> {
        let settings = self.settings.clone();
        let count = self.instances.len();
        if self.random.in_thousand(settings.planned) {
            self.plan_move();
        }
        if settings.is_calm {
            return Ok(());
        }
        self.upheave();
        self.stir_unrest();
        if self.random.in_thousand(settings.crash) {
            let at = self.random.below(count);
            let how = self.random.pick(&[Crash::Process, Crash::Power]);
            self.crash(at, how)?;
        }
        if self.random.in_thousand(settings.crash / 4) {
            for at in 0..count {
                self.crash(at, Crash::Power)?;
            }
        }
        if self.random.in_thousand(settings.death) {
            let at = self.random.below(count);
            let writes = 1 + self.random.below(30) as u32;
            self.instances[at].disk.die_after(Some(writes));
        }
        if self.random.in_thousand(settings.cut) {
            let (a, b) = (self.random.below(count), self.random.below(count));
            let until = self.now_ms + self.random.below(3_000) as u64;
            let b = if a == b {
                self.random.pick(&[OPERATOR, CLIENTS])
            } else {
                b
            };
            self.cut(a, b, until);
        }
        if self.random.in_thousand(settings.fail_over) {
            self.fail_over()?;
        }
        if self.random.in_thousand(settings.pause) {
            self.pause();
        }
        if self.random.in_thousand(settings.new_operator)
            && let Some(resource) = &mut self.operator
        {
            resource.tracker = Tracker::new(count, self.now_ms);
            self.say(|| "another operator takes over".to_owned());
        }
        if settings.remove > 0 && self.random.in_thousand(settings.remove) {
            self.remove_group();
        }
        if settings.overwrite > 0 && self.random.in_thousand(settings.overwrite) {
            self.overwrite();
        }
        if self.random.in_thousand(settings.disk_fault) {
            self.inject_disk_fault();
        }
        if self.random.in_thousand(settings.damage) {
            let at = self.random.below(count);
            self.damage(at);
        }
        if self.random.in_thousand(settings.jump) {
            let at = self.random.below(count);
            self.instances[at].skew_ms = self.random.below(12_000) as i64 - 6_000;
        }
        Ok(())
    }

    fn crash(&mut self, at: usize, how: Crash) -> Result<(), Failure> {
        let instance = &self.instances[at];
        if instance.store.is_none() {
            return Ok(());
        }
        // Everything that was written to the kernel must survive a crash of the process alone.
        let is_resyncing = instance.databases().any(|one| one.is_resyncing());
        let is_certain = !is_resyncing && !instance.has_hidden_damage;
        let flushes = how == Crash::Process && is_certain && self.random.below(2) == 0;
        let is_written = |one: &Arc<Database>| one.flush_all().is_ok();
        if flushes && self.instances[at].databases().all(is_written) {
            self.observe(at);
            let expected = (self.instances[at].held(), self.digest(at)?);
            self.expected.insert(at, expected);
        }
        self.stop(at, how);
        Ok(())
    }

    /// Returns any instance. Writers, and above all the target of `-rw`, are more likely.
    pub(crate) fn pick_instance(&mut self) -> usize {
        let at = self.random.below(self.instances.len());
        let mut mates = self.group(self.instances[at].group);
        let writer = mates.find(|mate| self.instances[*mate].own().is_some());
        let target = self.operator.as_ref().and_then(Resource::rw_target);
        let chosen = self.random.pick(&[None, writer, target.or(writer)]);
        chosen.unwrap_or(at)
    }

    /// Makes a failover likely: a writer dies, is cut off from all others, or is replaced on request.
    pub(crate) fn fail_over(&mut self) -> Result<(), Failure> {
        let at = self.pick_instance();
        match self.random.below(3) {
            0 => {
                let how = self.random.pick(&[Crash::Process, Crash::Power]);
                self.crash(at, how)?;
                self.instances[at].starts_ms += self.random.pick(&[0, 5_000]);
            }
            1 => {
                let until = self.now_ms + self.random.below(5_000) as u64;
                for other in (0..self.instances.len()).chain([OPERATOR]) {
                    self.cut(at, other, until);
                }
                if self.random.below(2) == 0 {
                    self.cut(at, CLIENTS, until);
                }
            }
            _ => {}
        }
        // The hub replaces no master of a member by itself.
        if self.hub.is_some() || self.random.below(3) == 0 {
            self.change_master(at, RequestKind::Failover);
        }
        Ok(())
    }

    pub(crate) fn cut(&mut self, a: usize, b: usize, until: u64) {
        if a != b {
            self.cuts.insert((a.min(b), a.max(b)), until);
            self.links
                .retain(|link| ![(a, b), (b, a)].contains(&(link.receiver, link.source)));
            self.say(|| format!("cut between {a} and {b} until {until}"));
        }
    }

    /// Stalls an instance, or its whole group as on an overloaded machine.
    fn pause(&mut self) {
        let at = self.pick_instance();
        let how = self
            .random
            .pick(&[Pause::Process, Pause::Machine, Pause::Disk]);
        let until = self.now_ms + self.random.pick(&[300, 900, 1_300, 2_500, 4_000]);
        let group = self.group(self.instances[at].group);
        for at in self.random.pick(&[group, at..at + 1, at..at + 1]) {
            let instance = &mut self.instances[at];
            if instance.store.is_some() && instance.pause.is_none() {
                instance.pause = Some((how, until));
                self.report.pauses += 1;
                self.say(|| format!("pause of {how:?} at {at} until {until}"));
            }
        }
    }

    fn inject_disk_fault(&mut self) {
        let at = self.random.below(self.instances.len());
        let disk = self.instances[at].disk.clone();
        let what = self.random.below(4);
        match what {
            // The log is synced in place of a ring that fails.
            0 => disk.fail_syncs(self.random.pick(&[1, 2])),
            1 => disk.fill_at_sync(self.random.pick(&[1, 2])),
            _ => {
                let room = self.random.below(1_500);
                disk.set_capacity(Some(disk.used_bytes() + room));
                self.full_until
                    .insert(at, self.now_ms + self.random.below(2_000) as u64);
            }
        }
        self.say(|| format!("disk fault {what} at {at}"));
    }

    /// Flips a bit in the log of an instance, if another one has all its records. The instance either stops or keeps
    /// running.
    fn damage(&mut self, at: usize) {
        let victim = self.instances[at].held();
        let covers = |other: usize| {
            let held = self.instances[other].held();
            victim.iter().all(|(origin, row)| {
                held.get(origin).is_some_and(|row_there| {
                    row_there.high >= row.high && row_there.holes.is_empty()
                })
            })
        };
        let is_safe = |other: &usize| {
            let there = &self.instances[*other];
            *other != at && there.obstacle().is_none() && !there.is_damaged && covers(*other)
        };
        if self.instances[at].store.is_none() {
            return;
        }
        let Some(safe) = (0..self.instances.len()).find(is_safe) else {
            return;
        };
        let saves = |one: &Arc<Database>| one.flush_all().is_ok() && one.log.sync().is_ok();
        if !self.instances[safe].databases().all(saves) {
            return;
        }
        self.observe(safe);
        if self.random.below(2) == 0 {
            self.stop(at, Crash::Process);
        }
        self.expected.remove(&at);
        let disk = self.instances[at].disk.clone();
        let number = self.random.below(self.settings.databases as usize);
        let directory = format!("data/db{number}/log");
        let logs = disk.files_in(std::path::Path::new(&directory));
        if logs.is_empty() {
            return;
        }
        let path = self.random.pick(&logs);
        let length = disk.bytes(&path).unwrap_or_default().len();
        if length == 0 {
            return;
        }
        let offset = self.random.below(length);
        disk.flip(&path, offset, 1 << self.random.below(8));
        let instance = &mut self.instances[at];
        instance.is_damaged = true;
        instance.has_hidden_damage = instance.store.is_some();
        if instance.has_hidden_damage {
            self.ledger.expose((at, StoredDatabase(number as u32)));
        }
        self.report.damages += 1;
        self.say(|| format!("damage at {at}: {} byte {offset}", path.display()));
    }

    /// Lets time pass, and ends the faults that are over.
    pub(crate) fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        let (now_ms, all) = (self.now_ms, self.is_healing);
        self.cuts.retain(|_, until| !all && *until > now_ms);
        self.jams.retain(|_, until| !all && *until > now_ms);
        for at in 0..self.instances.len() {
            let is_full = self
                .full_until
                .get(&at)
                .is_some_and(|until| *until > now_ms);
            if all || !is_full {
                self.full_until.remove(&at);
                self.instances[at].disk.set_capacity(None);
            }
            let instance = &mut self.instances[at];
            if let Some((Pause::Machine, _)) = instance.pause {
                instance.frozen_ms += ms;
                instance.skew_ms -= ms as i64;
                instance.thawed_ms = instance.clocks(now_ms).uptime_ms;
            }
            instance.pause.take_if(|(_, until)| *until <= now_ms);
        }
    }
}

//! What goes wrong: crashes, cuts, promotions, full and failing disks, damage, clocks that jump; and
//! the upkeep that makes room for it.

use crate::disk::Crash;
use crate::failure::Failure;
use crate::sabotage::Sabotage;
use crate::world::World;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tandem_link::reservation_table::Membership;
use tandem_link::{FullMode, Owner};
use tandem_store::Database;
use tandem_store::database::Retention;
use tandem_store::hash::SHARDS;

impl World {
    /// What may go wrong in this step.
    pub(crate) fn fault(&mut self) -> Result<(), Failure> {
        let settings = self.settings.clone();
        let count = self.instances.len();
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
            self.cuts.insert((a.min(b), a.max(b)), until);
            self.links.retain(|link| {
                (
                    link.receiver.min(link.source),
                    link.receiver.max(link.source),
                ) != (a.min(b), a.max(b))
            });
            self.say(|| format!("cut between {a} and {b}"));
        }
        if self.random.in_thousand(settings.promote) {
            self.promote()?;
        }
        if settings.remove > 0 && self.random.in_thousand(settings.remove) {
            self.remove_group();
        }
        if settings.overwrite > 0 && self.random.in_thousand(settings.overwrite) {
            self.overwrite();
        }
        if self.random.in_thousand(settings.disk_fault) {
            self.spoil_disk();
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
        // What the kernel has must be back after the death of the process alone.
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

    /// Ends a process; it starts again after a while.
    pub(crate) fn stop(&mut self, at: usize, how: Crash) {
        self.links.retain_mut(|link| {
            if link.receiver == at && how == Crash::Process {
                link.close();
            }
            link.source != at && (link.receiver != at || link.is_closed())
        });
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

    /// Another instance of a group becomes its writer; the old one is down, told, or not told yet.
    fn promote(&mut self) -> Result<(), Failure> {
        let group = self.random.below(self.writers.len());
        let old = self.writers[group];
        let able: Vec<usize> = (0..self.instances.len())
            .filter(|at| *at != old && self.instances[*at].group == group)
            .filter(|at| self.instances[*at].obstacle().is_none())
            .collect();
        if able.is_empty() {
            return Ok(());
        }
        let chosen = self.random.pick(&able);
        match self.random.below(3) {
            0 => {
                let how = self.random.pick(&[Crash::Process, Crash::Power]);
                self.crash(old, how)?;
            }
            1 => {
                self.zombies.insert(old);
            }
            _ => {}
        }
        self.zombies.remove(&chosen);
        self.epochs[group] += 1;
        self.writers[group] = chosen;
        self.report.promotions += 1;
        let (from, to) = (&self.instances[old].name, &self.instances[chosen].name);
        let text = format!("{to} is promoted after {from}");
        self.say(|| text);
        Ok(())
    }

    /// Makes an instance of the last group discard its data for that of its only source.
    fn overwrite(&mut self) {
        let (at, group) = (
            self.random.below(self.instances.len()),
            self.writers.len() - 1,
        );
        let peers = (0..group).filter(|other| self.settings.shape.has(group, *other));
        if self.instances[at].group != group || peers.count() != 1 || self.settings.remove > 0 {
            return;
        }
        self.instances[at].requested_resync = Some(FullMode::Overwrite);
        self.ledger.excuse(self.instances[at].identity.server_id);
        for link in self.links.iter_mut().filter(|link| link.receiver == at) {
            link.close();
        }
        self.report.overwrites += 1;
        self.say(|| format!("{at} discards its data"));
    }

    fn spoil_disk(&mut self) {
        let at = self.random.below(self.instances.len());
        let disk = self.instances[at].disk.clone();
        let what = self.random.below(4);
        match what {
            0 => disk.fail_syncs(1),
            1 => disk.fill_at_sync(1),
            _ => {
                let room = self.random.below(1_500);
                disk.set_capacity(Some(disk.used_bytes() + room));
                self.full_until
                    .insert(at, self.now_ms + self.random.below(2_000) as u64);
            }
        }
        self.say(|| format!("disk fault {what} at {at}"));
    }

    /// Flips a byte in the log of an instance that goes down or serves on, if all it holds is safe
    /// elsewhere.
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
        let place = self.random.below(length);
        disk.flip(&path, place, 1 << self.random.below(8));
        let instance = &mut self.instances[at];
        instance.is_damaged = true;
        instance.has_hidden_damage = instance.store.is_some();
        if instance.has_hidden_damage {
            self.ledger.expose((at, number as u32));
        }
        self.report.damages += 1;
        self.say(|| format!("damage at {at}: {} byte {place}", path.display()));
    }

    /// What passes with time.
    pub(crate) fn recover(&mut self, all: bool) {
        let now_ms = self.now_ms;
        self.cuts.retain(|_, until| !all && *until > now_ms);
        for at in 0..self.instances.len() {
            let is_full = self
                .full_until
                .get(&at)
                .is_some_and(|until| *until > now_ms);
            if all || !is_full {
                self.full_until.remove(&at);
                self.instances[at].disk.set_capacity(None);
            }
        }
        if all || self.random.below(40) == 0 {
            self.zombies.clear();
        }
    }

    /// Writing out, syncing, checkpoints, purges.
    pub(crate) fn upkeep(&mut self, at: usize) -> Result<(), Failure> {
        let databases: Vec<_> = self.instances[at].databases().cloned().collect();
        if self.random.below(20) == 0 && !databases.is_empty() {
            self.review_reservations(at);
        }
        for database in &databases {
            self.keep(at, database)?;
        }
        if self.random.below(10) == 0 {
            self.instances[at].steer_clock(self.now_ms);
        }
        Ok(())
    }

    fn keep(&mut self, at: usize, database: &Arc<Database>) -> Result<(), Failure> {
        let often = if self.is_healing { 1 } else { 5 };
        if self.random.below(often) == 0 || self.settings.always {
            // A full disk takes it later.
            drop(database.flush_all());
        }
        if self.random.below(often) == 0 || (self.settings.always && self.random.below(2) == 0) {
            drop(database.sync());
        }
        self.observe(at);
        if self.random.below(30) == 0 || database.wants_checkpoint() {
            match database.checkpoint() {
                Ok(_) => self.report.checkpoints += 1,
                Err(tandem_store::StoreError::Log(_) | tandem_store::StoreError::Io { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if self.random.below(30) == 0 {
            for place in 0..4096 {
                database
                    .cells
                    .evict_slice(place / 64, place % 64, usize::MAX);
            }
        }
        if self.settings.drops_dead && self.now_ms.is_multiple_of(8) {
            self.drop_dead(at, database)?;
        }
        if self.random.below(20) == 0 {
            let hard = self.settings.purges_hard && self.random.below(3) == 0;
            let keep = Retention {
                segments_min: 1,
                bytes_max: u64::from(hard),
                old_before: None,
            };
            let instance = &self.instances[at];
            let reservations = &instance.endpoint.reservations;
            let needed = reservations.horizon(database, instance.identity.is_writer);
            let horizon = needed.unwrap_or_else(|| database.log.durable());
            let (removed, _) = database.purge(horizon, keep)?;
            self.report.purged += removed as u64;
        }
        Ok(())
    }

    /// Drops the contributions to counters that were removed and cannot grow any more (rule 9).
    fn drop_dead(&self, at: usize, database: &Database) -> Result<(), Failure> {
        let now = self.instances[at].now(self.now_ms);
        database.recall();
        for key in (0..SHARDS).flat_map(|shard| database.look(shard, now).dead) {
            database.drop_dead(&key, &self.members)?;
        }
        Ok(())
    }

    fn review_reservations(&mut self, at: usize) {
        let mut linked: BTreeMap<Owner, BTreeSet<String>> = BTreeMap::new();
        for link in self.links.iter().filter(|link| link.source == at) {
            let owner = link.attached().and_then(|receiver| receiver.owner.clone());
            if let Some(owner) = owner {
                let name = self.instances[link.receiver].name.clone();
                linked.entry(owner).or_default().insert(name);
            }
        }
        let instance = &mut self.instances[at];
        let Some(store) = instance.store.clone() else {
            return;
        };
        let (group, shape) = (instance.group, self.settings.shape);
        let others = (0..self.writers.len()).filter(|other| shape.has(*other, group));
        let peers: Vec<u32> = others.map(|other| other as u32 + 1).collect();
        let membership = Membership {
            instance_id: &instance.name,
            is_writer: instance.identity.is_writer,
            others: None,
            peers: &peers,
            bounds: self.settings.bounds,
        };
        let (now, reservations) = (
            instance.clocks(self.now_ms),
            &instance.endpoint.reservations,
        );
        reservations.review(&store, &membership, &linked, now);
        // What is on disk may be older.
        let is_saved = self.random.below(4) == 0;
        let saved = &mut instance.saved_reservations;
        let written = reservations.save(&store, now, |bytes| {
            if is_saved {
                *saved = bytes.to_vec();
                Ok(())
            } else {
                Err(std::io::ErrorKind::StorageFull.into())
            }
        });
        // What was not written is tried again.
        drop(written);
    }

    /// Tells the ledger how far the logs are, as the instance would tell its clients.
    pub(crate) fn observe(&mut self, at: usize) {
        for database in self.instances[at].databases() {
            let (mut written, mut durable) = (database.log.written(), database.log.durable());
            match self.sabotage {
                Sabotage::AnswerBeforeWritten => written = u64::MAX,
                Sabotage::AnswerBeforeDurable => durable = written,
                _ => {}
            }
            self.ledger.moved((at, database.number), written, durable);
        }
    }
}

//! The background tasks of an instance: flushes, syncs, checkpoints, purges and reservations.

use crate::failure::Failure;
use crate::sabotage::Sabotage;
use crate::world::World;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tandem_link::Owner;
use tandem_link::quorum::Gate;
use tandem_link::reservation_table::Membership;
use tandem_link::role::StoredRole;
use tandem_proto::InstanceId;
use tandem_store::database::Retention;
use tandem_store::{Database, Lsn};

impl World {
    /// Runs a random selection of the background tasks of an instance.
    pub(crate) fn upkeep(&mut self, at: usize) -> Result<(), Failure> {
        if self.instances[at].pause.is_some() {
            return Ok(());
        }
        let instance = &mut self.instances[at];
        instance.may_sync = self.now_ms >= instance.next_sync_ms;
        if instance.may_sync {
            instance.next_sync_ms = self.now_ms + self.settings.sync_ms;
        }
        let databases: Vec<_> = instance.databases().cloned().collect();
        if self.random.below(20) == 0 && !databases.is_empty() {
            self.review_reservations(at, false);
        }
        for database in &databases {
            self.maintain(at, database)?;
        }
        let merges = &self.instances[at].endpoint.merges;
        // A replica may reach the switch at any stage of its preparation.
        while !merges.is_empty() && self.random.below(4) > 0 && merges.prepare() {}
        let instance = &mut self.instances[at];
        if instance.identity.role() == StoredRole::Replica {
            let mut above = instance.endpoint.chain.above();
            above.remove(&instance.name);
            instance.identity.siblings.extend(above);
        }
        let route = instance.front.routing.stored();
        instance.identity.route = route.or(instance.identity.route.take());
        instance.synced_ms = instance.clocks(self.now_ms).uptime_ms;
        if self.random.below(10) == 0 {
            self.instances[at].steer_clock(self.now_ms);
        }
        Ok(())
    }

    fn maintain(&mut self, at: usize, database: &Arc<Database>) -> Result<(), Failure> {
        let often = if self.is_healing { 1 } else { 5 };
        if self.random.below(often) == 0 || self.settings.always {
            // On a full disk, a later flush retries.
            drop(database.flush_all());
        }
        let may_sync = self.instances[at].may_sync;
        if may_sync && self.random.below(often) == 0 {
            drop(database.sync());
        } else if may_sync && self.settings.always && self.random.below(2) == 0 {
            self.instances[at].store().ring.commit();
        }
        self.observe(at);
        if self.settings.is_staged {
            return Ok(());
        }
        // Checkpoints and unloads take most of the time of a run.
        let is_rare =
            self.is_healing || self.settings.is_for_application || self.settings.shard.is_some();
        let (period, unload_period) = match self.settings.quorum {
            Some(_) if is_rare => (400, 1_000),
            Some(_) => (80, 300),
            None if is_rare => (200, 200),
            None => (30, 30),
        };
        let is_open = self.gate(at) == Gate::Open;
        // The server puts off a checkpoint of records that it may have to discard.
        let is_adrift = self.instances[at].identity.role() == StoredRole::Waiting
            && database.committed() < database.last_record();
        let is_put_off =
            (!is_open || is_adrift) && self.settings.quorum.is_some_and(|it| it.spares_tails);
        if (self.random.below(period) == 0 && !is_put_off) || database.wants_checkpoint() {
            match database.checkpoint() {
                Ok(_) => self.report.checkpoints += 1,
                Err(tandem_store::StoreError::Log(_) | tandem_store::StoreError::Io { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if self.random.below(unload_period) == 0 {
            for index in 0..4096 {
                database
                    .cells
                    .unload_slice(index / 64, index % 64, usize::MAX);
            }
        }
        if self.settings.sweeps
            && is_open
            && database.place().is_served()
            && self.now_ms.is_multiple_of(8)
        {
            self.sweep(at, database)?;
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
            let needed = reservations.horizon(database, instance.identity.is_writer());
            let horizon = needed.unwrap_or_else(|| database.log.durable());
            let (removed, _) = database.purge(horizon, keep)?;
            self.report.purged += removed as u64;
        }
        Ok(())
    }

    /// Ends reservations that exceed a limit, and saves the others. Saving often fails, unless `must_save` is set.
    pub(crate) fn review_reservations(&mut self, at: usize, must_save: bool) {
        let mut linked: BTreeMap<Owner, BTreeSet<InstanceId>> = BTreeMap::new();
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
        let (peers, members) = (instance.identity.peer_ids(), &instance.identity.members);
        let others = (!members.is_empty()).then(|| [&members[..], &peers].concat());
        let membership = Membership {
            instance_id: &instance.name,
            is_writer: instance.identity.is_writer(),
            others: others.as_deref(),
            peers: &peers,
            bounds: self.settings.bounds,
        };
        let (now, reservations) = (
            instance.clocks(self.now_ms),
            &instance.endpoint.reservations,
        );
        reservations.review(&store, &membership, &linked, now);
        // The stored reservations may be stale.
        let is_saved = must_save || self.random.below(4) == 0;
        let saved = &mut instance.saved_reservations;
        let written = reservations.save(&store, now, |bytes| {
            if is_saved {
                *saved = bytes.to_vec();
                Ok(())
            } else {
                Err(std::io::ErrorKind::StorageFull.into())
            }
        });
        // The next review retries a failed save.
        drop(written);
    }

    /// Reports the written and durable LSNs to the ledger, which is when the instance would acknowledge writes.
    pub(crate) fn observe(&mut self, at: usize) {
        for database in self.instances[at].databases() {
            let (mut written, mut durable) = (database.log.written(), database.log.durable());
            match self.sabotage {
                Sabotage::AnswerBeforeWritten => written = Lsn::MAX,
                Sabotage::AnswerBeforeDurable => durable = written,
                _ => {}
            }
            self.ledger.moved((at, database.number), written, durable);
        }
    }
}

//! Removes expired keys, absences and dead counters, and writes the heartbeats that this needs. `Sweep`, the decision, is the
//! server's code. The loop around it imitates the server's sweep and heartbeat tasks.

use crate::failure::Failure;
use crate::link::Link;
use crate::workload::answered;
use crate::world::World;
use std::sync::Arc;
use tandem_link::source::Receiver;
use tandem_merge::draft::direct;
use tandem_merge::history::Sweep;
use tandem_merge::stamp::ms_of;
use tandem_merge::{Author, Concurrency, EffectWriter, Objects, Origin, Stamp};
use tandem_proto::InstanceId;
use tandem_proto::status::LinkKind;
use tandem_store::Database;
use tandem_store::database::{Garbage, Unsettled};
use tandem_store::hash::STRIPES;

impl World {
    pub(crate) fn sweep(&mut self, at: usize, database: &Database) -> Result<(), Failure> {
        let instance = &self.instances[at];
        let (identity, now) = (&instance.identity, instance.now(self.now_ms));
        database.recall();
        let mut found: Vec<_> = (0..STRIPES)
            .map(|stripe| database.look(stripe, now))
            .collect();
        while database.index_step()? {}
        found.extend(std::iter::from_fn(|| {
            database.look_on_disk(now, Garbage::All)
        }));
        for key in found.iter().flat_map(|one| &one.dead) {
            database.drop_dead(key, &identity.members)?;
        }
        if instance.own().is_none() {
            return Ok(());
        }
        // A replaced primary's successor may have extended a key, or passed it on to a master that has.
        let has_members = identity
            .members
            .iter()
            .any(|it| *it != identity.server_id());
        let is_replaced = has_members && instance.front.tenure.borrow().is_replaced();
        let is_held = self.is_hub(at) || self.has_lapsed(at) || is_replaced;
        let unconfirmed_ms = if has_members && !self.is_managed(at) {
            self.longest_silence_ms(at)
        } else {
            0
        };
        let (mut due, mut settled) = (Vec::new(), Vec::new());
        let mut is_awaited = database.take_owed_heartbeat();
        {
            let commit = database.commit();
            let group = identity.server_id();
            let is_alone = |life: Origin| life.server_id == group && identity.siblings.is_empty();
            let members = &identity.members;
            let sweep = Sweep::new(&commit.history, commit.own(), group, members, &is_alone);
            for ended in found.iter().flat_map(|one| &one.ended) {
                is_awaited |= sweep.owes_heartbeat(&ended.expired());
                let passed_ms = ms_of(now).saturating_sub(ms_of(ended.end));
                let awaits_replicas = ended.is_only_here && passed_ms < unconfirmed_ms;
                if sweep.may_remove(&ended.expired()) && !is_held && !awaits_replicas {
                    due.push(&ended.key);
                }
            }
            for key in found.iter().flat_map(|one| &one.unsettled) {
                is_awaited |= sweep.owes_heartbeat(&key.absence());
                if sweep.may_settle(&key.absence()) && !is_held {
                    settled.push(key);
                }
            }
        }
        for key in due {
            self.report.swept += u64::from(remove(database, key, now)?);
        }
        for key in settled {
            settle(database, key, now)?;
        }
        self.write_heartbeat(at, database, is_awaited)
    }

    /// Writes a heartbeat if one is awaited, or if it settles this origin or closes earlier ones (rule 10).
    fn write_heartbeat(
        &self,
        at: usize,
        database: &Database,
        mut is_due: bool,
    ) -> Result<(), Failure> {
        let instance = &self.instances[at];
        let identity = &instance.identity;
        let is_settled = identity.siblings.iter().all(|id| self.holds_all_of(at, id));
        let mut closes = Vec::new();
        let has_expiries = database.cells.has_expiries();
        let commit = database.commit();
        if let Some(own) = commit.own().filter(|_| is_settled) {
            let history = &commit.history;
            let is_ended = |life: &Origin| {
                let is_older = life.epoch < identity.writer_epoch();
                (life.server_id == identity.server_id() && is_older)
                    || identity.lives.borrow().contains(life)
            };
            closes = history.closable(own, |_, life| is_ended(life));
            let holds_up_expiry = !history.is_settled(own) && has_expiries;
            is_due |= !closes.is_empty() || holds_up_expiry || history.is_settlement_awaited(own);
        }
        drop(commit);
        if is_due {
            let written = database.append_heartbeat(instance.now(self.now_ms), is_settled, &closes);
            answered(written.map(Some))?;
        }
        Ok(())
    }

    /// Returns the longest time since a message from any other instance of the group.
    fn longest_silence_ms(&self, at: usize) -> u64 {
        let instance = &self.instances[at];
        let now = instance.clocks(self.now_ms);
        let silences = instance.identity.siblings.iter().map(|id| {
            let replica = self.linked_replica(at, id);
            replica.map_or(u64::MAX, |it| it.idle_ms(now))
        });
        silences.max().unwrap_or(0)
    }

    fn linked_replica(&self, at: usize, instance_id: &InstanceId) -> Option<&Arc<Receiver>> {
        let served = self.links.iter().filter(|link| link.source == at);
        let mut receivers = served.rev().filter_map(Link::attached);
        receivers.find(|one| one.kind == LinkKind::Replica && one.instance_id == *instance_id)
    }

    /// Whether a replica is linked, and is known to hold nothing that its primary lacks.
    fn holds_all_of(&self, at: usize, instance_id: &InstanceId) -> bool {
        if self.instances[at]
            .endpoint
            .chain
            .is_vouched_for(instance_id)
        {
            return true;
        }
        let replica = self.linked_replica(at, instance_id);
        replica.is_some_and(|replica| {
            let mut databases = self.instances[at].databases();
            databases.all(|database| replica.is_within(database))
        })
    }
}

/// Removes a key if it is still expired. Returns whether it did.
fn remove(database: &Database, key: &[u8], now: Stamp) -> Result<bool, Failure> {
    let mut locked = database.lock_one(key, now)?;
    let (mut effects, now) = (EffectWriter::default(), locked.now());
    locked.read(|view| {
        let object = view.object(key);
        if object.is_some_and(|one| one.hidden(now).has_expired()) {
            let author = Author {
                own: locked.own(),
                ..Author::alone(object, now, view.origins())
            };
            direct::sweep(author, &mut effects);
        }
    })?;
    Ok(answered(locked.commit(&effects))?.is_some())
}

/// Removes the absences of a key, unless a later removal has left another.
fn settle(database: &Database, key: &Unsettled, now: Stamp) -> Result<(), Failure> {
    let mut locked = database.lock_one(&key.key, now)?;
    let (mut effects, now) = (EffectWriter::default(), locked.now());
    locked.read(|view| {
        let object = view.object(&key.key).filter(|it| it.absence().1 == key.by);
        let author = Author {
            own: locked.own(),
            concurrency: Concurrency::Always,
            ..Author::alone(object, now, view.origins())
        };
        direct::settle(author, &mut effects);
    })?;
    answered(locked.commit(&effects)).map(drop)
}

//! One pass over the expired keys of a database.

mod absences;
mod fields;

use super::absence::Absence;
use super::replicas::ReplicaRecords;
use crate::notify::keyspace_events::{Event, KeyEvent, Notifier};
use std::collections::BTreeSet;
use std::time::Instant;
use tandem_instance::identity::Meta;
use tandem_merge::draft::direct;
use tandem_merge::history::Sweep;
use tandem_merge::overruled::mark_as_sweep;
use tandem_merge::stamp::ms_of;
use tandem_merge::{
    Author, Concurrency, EffectWriter, Object, Objects, Origin, OriginIndex, Stamp,
};
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::database::{Commit, Ended, Found, Garbage};
use tandem_store::hash::{STRIPES, hash_key};
use tandem_store::{Access, Database, LockedView, Lsn, StoreError};

/// A key to remove.
#[derive(Clone, Copy)]
struct Due<'k> {
    key: &'k [u8],
    /// Whether a master that has not confirmed its expiry may have replaced it.
    has_rivals: bool,
}

/// Number of keys that one record removes.
const BATCH_KEYS: usize = 64;
/// Time after the expiry during which only the writer that has set it removes the key.
const GRACE_MS: u64 = 5_000;
/// Time after the expiry at which a key that an absent member may need is moved to disk.
const AWAY_MS: u64 = 10_000;

/// Result of a round.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SweepResult {
    /// Number of expired keys that were removed.
    pub expired: u64,
    /// Number of expired fields of hashes that were removed.
    pub expired_fields: u64,
    /// Databases in which other members need a heartbeat.
    pub awaited: BTreeSet<StoredDatabase>,
    /// Whether any log was written.
    pub wrote: bool,
    /// Whether the time did not suffice for the keys on disk.
    pub is_behind: bool,
    /// Whether a key waits only for a message from each replica.
    pub(super) awaits_replicas: bool,
    /// The earliest expiry or removal that has to wait for a confirmation.
    pub(super) oldest_wait: Option<Stamp>,
}

impl SweepResult {
    /// Adds the result of one database.
    pub(super) fn add(&mut self, other: Self) {
        self.expired += other.expired;
        self.expired_fields += other.expired_fields;
        self.awaited.extend(other.awaited);
        self.wrote |= other.wrote;
        self.is_behind |= other.is_behind;
    }

    fn note_wait(&mut self, since: Stamp) {
        self.oldest_wait = Some(self.oldest_wait.map_or(since, |it| it.min(since)));
    }
}

/// The silence of this writer's replicas, one of which may have been promoted meanwhile.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReplicaSilence {
    /// The longest time since a message from a replica.
    pub(super) longest_ms: u64,
    /// Whether an operator probes this writer.
    pub(super) is_managed: bool,
    pub(super) is_quorum: bool,
}

impl ReplicaSilence {
    /// Whether a key that expired `passed_ms` ago has to wait. An operator's probes show that no replica was promoted.
    fn holds_key(self, passed_ms: u64) -> bool {
        !self.is_managed && passed_ms < self.longest_ms
    }

    /// Whether a field has to wait. An Async replica may not know its expiry, and extend it after a later promotion.
    fn holds_field(self, passed_ms: u64) -> bool {
        !self.is_quorum && passed_ms < self.longest_ms
    }
}

/// Decides which expired keys of one database may be removed, and removes them.
pub(super) struct ExpiryPass<'a> {
    pub(super) database: &'a Database,
    pub(super) notifier: &'a Notifier,
    pub(super) meta: &'a Meta,
    pub(super) members: Vec<ServerId>,
    /// Present while some of them are absent.
    pub(super) absence: Option<Absence>,
    /// Origins that have waited for an instance of their group for longer than the absence bound.
    pub(super) overdue: Vec<Origin>,
    pub(super) now: Stamp,
    /// Longest wait for another instance of the local group. The wait for other groups has no limit.
    pub(super) absence_ms: u64,
    /// Size of the loaded and changed objects above which no more keys are loaded until a checkpoint has succeeded.
    pub(super) dirty_bytes_max: usize,
    /// Position of the log at which the volume has no room for more removals.
    pub(super) log_end: Lsn,
    pub(super) is_writer: bool,
    pub(super) concurrency: Concurrency,
    /// Whether this writer knows of a newer primary in its group.
    pub(super) is_replaced: bool,
    pub(super) silence: ReplicaSilence,
    pub(super) replicas: &'a ReplicaRecords,
    /// A hub and a closed database do not remove keys, but write heartbeats for the members. During an import, Redis
    /// removes them.
    pub(super) is_passive: bool,
}

impl ExpiryPass<'_> {
    /// Handles expired keys in memory, starting with stripe `hand`.
    pub(super) fn sweep_memory(
        &self,
        hand: usize,
        end: Instant,
        swept: &mut SweepResult,
    ) -> Result<(), StoreError> {
        for step in 0..STRIPES {
            loop {
                if !self.has_room() {
                    self.database.note_round(self.now, false);
                    return Ok(());
                }
                let found = self.database.look((hand + step) % STRIPES, self.now);
                if found.is_empty() {
                    break;
                }
                self.try_remove(&found, swept)?;
                if Instant::now() >= end {
                    self.database.note_round(self.now, false);
                    return Ok(());
                }
            }
        }
        self.database.note_round(self.now, true);
        Ok(())
    }

    /// Handles expired keys that are only on disk.
    pub(super) fn sweep_disk(
        &self,
        end: Instant,
        swept: &mut SweepResult,
    ) -> Result<(), StoreError> {
        if !self.database.expiry_lag(self.now).is_zero() {
            let (_, unsaved) = self.database.memory();
            if unsaved.dirty.min(unsaved.read) > self.dirty_bytes_max {
                return Ok(());
            }
        }
        let garbage = if self.is_writer {
            Garbage::All
        } else {
            Garbage::Leftovers
        };
        while Instant::now() < end {
            if !self.has_room() {
                return Ok(());
            }
            let Some(found) = self.database.look_on_disk(self.now, garbage) else {
                return Ok(());
            };
            self.try_remove(&found, swept)?;
        }
        swept.is_behind = true;
        Ok(())
    }

    fn has_room(&self) -> bool {
        !self.is_writer || self.database.last_record() < self.log_end
    }

    /// Removes keys if possible. After an error, they are checked again later.
    fn try_remove(&self, found: &Found, swept: &mut SweepResult) -> Result<(), StoreError> {
        let done = self.remove_found(found, swept);
        if done.is_err() {
            let left = found.hollow.iter().chain(&found.dead).chain(&found.fields);
            let left = left.chain(found.unsettled.iter().map(|it| &it.key));
            self.database.keep(left.map(Vec::as_slice));
        }
        done
    }

    fn remove_found(&self, found: &Found, swept: &mut SweepResult) -> Result<(), StoreError> {
        let mut keys: Vec<Due<'_>> = Vec::new();
        let mut unread = Vec::new();
        // A key that fails does not hold up the others.
        let mut result = Ok(());
        if self.is_writer {
            let mut stays = Vec::new();
            let creations: Vec<Stamp> = found.ended.iter().map(|it| self.creation_of(it)).collect();
            {
                let commit = self.database.commit();
                let sweep = self.sweep_of(&commit);
                let of_present = self.sweep_of_present(&commit);
                for (ended, created) in found.ended.iter().zip(creations) {
                    let present = (of_present.as_ref())
                        .filter(|(absence, _)| absence.has_missed(created, ended.end));
                    let sweep = present.map_or(&sweep, |(_, sweep)| sweep);
                    let has_rivals = self.concurrency == Concurrency::Always
                        && (ended.is_only_here || present.is_some());
                    if self.may_remove(&commit, sweep, ended, swept) && !self.is_passive {
                        if ended.is_unread && !has_rivals {
                            unread.push(ended);
                        } else {
                            let key = &ended.key;
                            keys.push(Due { key, has_rivals });
                        }
                    } else {
                        swept.note_wait(ended.end);
                        stays.extend((self.passed_ms(ended.end) > AWAY_MS).then_some(&ended.key));
                    }
                }
            }
            for key in stays {
                self.database.unload_expired(key);
            }
        }
        if self.is_writer && !self.is_passive {
            let has_rivals = false;
            keys.extend(found.hollow.iter().map(|key| Due { key, has_rivals }));
        } else {
            self.database.keep(found.hollow.iter().map(Vec::as_slice));
        }
        for key in &found.fields {
            if self.is_writer {
                result = result.and(self.remove_fields(key, swept));
            } else {
                self.database.keep_fields(key);
            }
        }
        for batch in keys.chunks(BATCH_KEYS) {
            result = result.and(self.remove_batch(batch, swept));
        }
        for ended in unread {
            result = result.and(self.remove_unread(ended, swept));
        }
        result = result.and(self.settle(&found.unsettled, swept));
        for key in &found.dead {
            result = result.and(self.drop_dead(key, swept));
        }
        result
    }

    /// Removes keys with one record if possible, and otherwise one by one.
    fn remove_batch(&self, keys: &[Due<'_>], swept: &mut SweepResult) -> Result<(), StoreError> {
        match self.remove(keys, swept) {
            Err(StoreError::TooLarge { .. }) => self.remove_in_parts(keys, swept),
            Err(StoreError::Tree(_)) if keys.len() > 1 => {
                let mut result = Ok(());
                for key in keys {
                    result = result.and(self.remove_batch(&[*key], swept));
                }
                result
            }
            done => done,
        }
    }

    /// Removes a long string without reading it. If a client has loaded it meanwhile, it is found again in memory.
    fn remove_unread(&self, ended: &Ended, swept: &mut SweepResult) -> Result<(), StoreError> {
        let key = ended.key.as_slice();
        let mut locked = self
            .database
            .lock_key(hash_key(key), key, Access::Replace, self.now)?;
        if locked.expire_unread(ended.end)? {
            self.report_expired(&[key], swept);
        }
        Ok(())
    }

    fn drop_dead(&self, key: &[u8], swept: &mut SweepResult) -> Result<(), StoreError> {
        let dropped = self.database.drop_dead(key, &self.members)?;
        if dropped.is_left {
            self.database.keep(std::iter::once(key));
        }
        if dropped.is_awaited && self.is_writer {
            swept.awaited.insert(self.database.number);
        }
        Ok(())
    }

    /// Returns the origins that have to confirm an expiry.
    fn sweep_of<'c>(&self, commit: &'c Commit) -> Sweep<'c> {
        self.sweep_among(commit, &self.members)
    }

    /// Like [`Self::sweep_of`], for the keys that the absent members have missed.
    fn sweep_of_present<'c>(&self, commit: &'c Commit) -> Option<(&Absence, Sweep<'c>)> {
        let absence = self.absence.as_ref()?;
        Some((absence, self.sweep_among(commit, &absence.present)))
    }

    fn sweep_among<'c>(&self, commit: &'c Commit, members: &[ServerId]) -> Sweep<'c> {
        let group = self.meta.server_id;
        let is_presumed_settled = |origin: Origin| {
            let is_alone = origin.server_id == group && self.meta.siblings.is_empty();
            is_alone || self.overdue.contains(&origin)
        };
        let (history, own) = (&commit.history, commit.own());
        Sweep::new(history, own, group, members, &is_presumed_settled)
    }

    /// Returns when a key was created, or 0 if that is unknown. Reads an unread key only if the answer could matter.
    fn creation_of(&self, ended: &Ended) -> Stamp {
        let absence = self.absence.as_ref();
        if !ended.is_unread || !absence.is_some_and(|it| it.has_missed(ended.end, ended.end)) {
            return ended.created;
        }
        let created = self
            .database
            .lock_one(&ended.key, self.now)
            .and_then(|locked| {
                locked.read(|view| view.object(&ended.key).map_or(0, Object::created_at))
            });
        // A key that cannot be read stays, and is reported by whatever reads it next.
        created.unwrap_or(0)
    }

    fn passed_ms(&self, end: Stamp) -> u64 {
        ms_of(self.now).saturating_sub(ms_of(end))
    }

    /// Whether an expired key may be removed now.
    fn may_remove(
        &self,
        commit: &Commit,
        sweep: &Sweep,
        ended: &Ended,
        swept: &mut SweepResult,
    ) -> bool {
        let key = ended.expired();
        let passed_ms = self.passed_ms(ended.end);
        let is_own = |group: ServerId| group == self.meta.server_id;
        if self.members.iter().all(|member| is_own(*member)) {
            return sweep.may_remove(&key);
        }
        if sweep.owes_heartbeat(&key) {
            swept.awaited.insert(self.database.number);
        }
        // The successor may have written to the key, and the other members confirm the expiry until they hear of it.
        // Without members, a promoted replica may be an independent copy, which must not hold up expiry.
        if self.is_replaced {
            return false;
        }
        // No other master confirms the expiry of such a key, but the replicas have it.
        if key.is_only_here && self.silence.holds_key(passed_ms) && passed_ms <= self.absence_ms {
            swept.awaits_replicas = true;
            return false;
        }
        let set_here = ended.by.iter().any(|dot| {
            let origin = commit.history.origins.origin(dot.origin);
            origin.is_some_and(|origin| is_own(origin.server_id))
        });
        sweep.may_remove(&key) && (key.is_only_here || set_here || passed_ms > GRACE_MS)
    }

    /// Removes keys whose counters do not fit in one record: first the counters, then each key.
    fn remove_in_parts(&self, keys: &[Due<'_>], swept: &mut SweepResult) -> Result<(), StoreError> {
        for due @ Due { key, .. } in keys {
            let shed = {
                let mut locked = self.database.lock_one(key, self.now)?;
                let hidden = locked.read(|view| {
                    view.object(key)
                        .map_or(0, |object| object.hidden(view.now()).least())
                })?;
                locked.remove_in_batches([(*key, hidden)])?
            };
            swept.wrote |= shed.is_some();
            self.remove(&[*due], swept)?;
        }
        Ok(())
    }

    /// Removes those keys that are still expired or empty, with one record unless they are large.
    fn remove(&self, mut keys: &[Due<'_>], swept: &mut SweepResult) -> Result<(), StoreError> {
        while !keys.is_empty() {
            let names: Vec<&[u8]> = keys.iter().map(|it| it.key).collect();
            let (locked, count) = self.database.lock_first(&names, self.now)?;
            self.remove_locked(locked, &keys[..count], swept)?;
            keys = &keys[count..];
        }
        Ok(())
    }

    fn remove_locked(
        &self,
        mut locked: tandem_store::Locked<'_>,
        keys: &[Due<'_>],
        swept: &mut SweepResult,
    ) -> Result<(), StoreError> {
        let now = locked.now();
        let mut effects = EffectWriter::default();
        let mut expired = Vec::new();
        locked.read(|view| {
            for Due { key, has_rivals } in keys {
                let Some(object) = view.object(key).filter(|object| !object.is_void()) else {
                    continue;
                };
                let is_past = object.hidden(now).has_expired();
                if is_past && object.has_content() && self.awaits_replica_for(object) {
                    swept.awaits_replicas = true;
                    continue;
                }
                if is_past || !(object.holds_content() || object.has_absence()) {
                    if is_past && object.has_content() {
                        expired.push(*key);
                    }
                    let author = self.author(object, locked.own(), view);
                    direct::sweep(author, &mut effects);
                    if *has_rivals {
                        direct::outlast_rivals(author, &mut effects);
                    }
                    if !is_past {
                        mark_as_sweep(key, &mut effects);
                    }
                }
            }
        })?;
        if locked.commit(&effects)?.is_some() {
            self.report_expired(&expired, swept);
        }
        Ok(())
    }

    fn author<'v>(
        &self,
        object: &'v Object,
        own: Option<OriginIndex>,
        view: &'v LockedView<'_, '_>,
    ) -> Author<'v> {
        Author {
            object: Some(object),
            now: view.now(),
            clock: view.now(),
            concurrency: self.concurrency,
            own,
            origins: view.origins(),
        }
    }

    fn awaits_replica_for(&self, expired: &Object) -> bool {
        self.replicas.may_miss_ttl(expired) && self.passed_ms(expired.deadline()) <= self.absence_ms
    }

    /// Counts a record that has removed these keys, and publishes their events.
    fn report_expired(&self, keys: &[&[u8]], swept: &mut SweepResult) {
        swept.wrote = true;
        swept.expired += keys.len() as u64;
        self.notifier.publish(
            keys.iter()
                .map(|key| KeyEvent::new(self.database.number, Event::EXPIRED, key)),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use smallvec::SmallVec;
    use std::sync::Arc;
    use tandem_config::Config;
    use tandem_instance::Instance;
    use tandem_instance::base::machine::Machine;
    use tandem_merge::stamp::stamp_of_ms;
    use tandem_store::tree::Engine;
    use tandem_store::{Options, Store};

    #[test]
    fn a_member_that_may_have_a_successor_keeps_expired_keys() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let machine = Machine::default();
        let disk = Arc::clone(&machine.disk);
        let engine = Engine::new(8 << 20, 64);
        let store = Store::open(root, 1, disk, engine, Options::default(), |_, _| {});
        let instance = Instance::new(store.unwrap(), Config::default(), machine, root).unwrap();
        instance.join_group(ServerId(1), &[]).unwrap();
        let database = Arc::clone(instance.store.database(StoredDatabase(0)).unwrap().unwrap());
        let notifier = Notifier::new(Arc::default());
        let meta = instance.meta();
        let ended = Ended {
            key: b"k".to_vec(),
            end: 0,
            created: 0,
            by: SmallVec::new(),
            is_only_here: true,
            is_shown: false,
            is_unread: false,
        };
        let removes = |members: &[u32], is_replaced: bool, longest_ms: u64, passed_ms: u64| {
            let pass = ExpiryPass {
                database: &database,
                notifier: &notifier,
                meta: &meta,
                members: members.iter().copied().map(ServerId).collect(),
                absence: None,
                overdue: Vec::new(),
                now: stamp_of_ms(passed_ms),
                absence_ms: 1_000,
                dirty_bytes_max: 0,
                log_end: Lsn::MAX,
                is_writer: true,
                concurrency: Concurrency::Always,
                is_replaced,
                silence: ReplicaSilence {
                    longest_ms,
                    is_managed: false,
                    is_quorum: false,
                },
                replicas: &ReplicaRecords::default(),
                is_passive: false,
            };
            let commit = database.commit();
            let sweep = pass.sweep_of(&commit);
            pass.may_remove(&commit, &sweep, &ended, &mut SweepResult::default())
        };
        assert!(removes(&[1, 2], false, 0, 1));
        assert!(!removes(&[1, 2], false, 500, 499), "a replica is silent");
        assert!(removes(&[1, 2], false, 500, 501));
        assert!(removes(&[1, 2], false, u64::MAX, 1_001));
        assert!(!removes(&[1, 2], true, 0, 1_000));
        assert!(!removes(&[1, 2], true, 0, 1_001), "no timeout ends it");
        assert!(removes(&[1], true, 500, 1), "it has no other member");
    }
}

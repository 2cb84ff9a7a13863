//! The map and the directory of a sharded cluster, as hashes in the system database, and the partitions that follow
//! from the map.
//!
//! Each version has its own field, so that a late write of an older one cannot replace a newer one.

use super::entrances::Entrances;
use super::layout::Layout;
use super::marks::{Marks, place_of};
use crate::Rule;
use crate::quorum::Quorum;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tandem_lock::{Mutex, RwLock, order};
use tandem_merge::{Kind, Origin, Stamp, VersionVector};
use tandem_proto::shards::{Assignment, Directory, partition_of, slot_of};
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::{AtomicLsn, Database, Locked, Lsn, Place, SYSTEM, Store, StoreError};

/// A versioned value that the operator stores in every shard: the map or the directory.
pub trait Stored: Serialize + DeserializeOwned {
    /// Its key in the system database.
    const KEY: &[u8];

    /// Returns a number that rises with every change.
    fn version(&self) -> u64;

    /// Removes the addresses of the instances.
    fn forget_addresses(&mut self);
}

impl Stored for Assignment {
    const KEY: &[u8] = b"shards";

    fn version(&self) -> u64 {
        self.map.epoch
    }

    fn forget_addresses(&mut self) {
        for shard in self.map.shards.values_mut() {
            shard.forget();
        }
    }
}

impl Stored for Directory {
    const KEY: &[u8] = b"directory";

    fn version(&self) -> u64 {
        self.version
    }

    fn forget_addresses(&mut self) {
        self.shards.clear();
    }
}

/// Called with each new layout, and with whether a partition has stopped being served. It must not block.
pub struct OnChange(pub Box<dyn Fn(bool) + Send + Sync>);

impl std::fmt::Debug for OnChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OnChange")
    }
}

/// The stored map as it was last read.
#[derive(Debug, Default)]
struct LastRead {
    /// The version vector of the system database just before.
    vv: VersionVector,
    assignment: Option<Arc<Assignment>>,
}

/// The part of an instance in a sharded cluster.
#[derive(Debug, Default)]
pub struct Shards {
    /// Whether each partition is [`Place::Here`]. Empty without `cluster-enabled`.
    is_served: Box<[AtomicBool]>,
    layout: RwLock<Option<Arc<Layout>>>,
    directory: RwLock<Option<Arc<Directory>>>,
    /// The announcements that correct the directory.
    pub entrances: RwLock<Entrances>,
    /// Held during a refresh.
    last_read: Mutex<LastRead, order::ShardMap>,
    /// End of the system database when a map arrived at an instance without data.
    first_map_lsn: AtomicLsn,
    /// Whether the last promotion of this process was in Async mode. Such a primary writes before it leaves its quorum.
    is_async: AtomicBool,
    /// Name of the resource that owns the data.
    deployment: Option<String>,
    omitted: Option<Rule>,
    /// The observer of the layout.
    pub on_change: OnceLock<OnChange>,
}

impl Shards {
    /// Creates the state of an instance with this number of partitions, which is 0 outside of a shard.
    pub fn new(count: u32, deployment: Option<String>) -> Self {
        Self {
            is_served: (0..count).map(|_| AtomicBool::new(false)).collect(),
            deployment,
            ..Self::default()
        }
    }

    /// Leaves out a rule. Has no effect without debug assertions.
    #[must_use]
    pub fn without(self, omitted: Option<Rule>) -> Self {
        Self { omitted, ..self }
    }

    pub(super) fn omits(&self, rule: Rule) -> bool {
        cfg!(debug_assertions) && self.omitted == Some(rule)
    }

    /// Whether the instance belongs to a shard.
    #[inline]
    pub fn is_enabled(&self) -> bool {
        !self.is_served.is_empty()
    }

    /// Returns the partition of a hash slot.
    #[inline]
    pub fn partition_of(&self, slot: u16) -> StoredDatabase {
        StoredDatabase(partition_of(slot, self.is_served.len() as u32))
    }

    /// Whether commands on a partition run here.
    #[inline]
    pub fn serves(&self, partition: StoredDatabase) -> bool {
        let flag = self.is_served.get(partition.index());
        flag.is_some_and(|it| it.load(Ordering::Acquire))
    }

    /// Whether clients see a stored database.
    #[inline]
    pub fn shows(&self, number: StoredDatabase) -> bool {
        !self.is_enabled() || self.serves(number)
    }

    /// Returns the stored database of a key, for a client that has selected the stored database `selected`.
    #[inline]
    pub fn database_of(&self, key: &[u8], selected: StoredDatabase) -> StoredDatabase {
        if self.is_enabled() {
            self.partition_of(slot_of(key))
        } else {
            selected
        }
    }

    /// Like [`database_of`](Self::database_of), but `None` if the key's partition is not served here.
    #[inline]
    pub fn served_database_of(
        &self,
        key: &[u8],
        selected: StoredDatabase,
    ) -> Option<StoredDatabase> {
        let stored = self.database_of(key, selected);
        self.shows(stored).then_some(stored)
    }

    /// Returns the run of a partition that is served here by the writer `own`. Unlike the run of the endpoint, it lasts
    /// while other partitions are discarded.
    pub fn run_of(
        &self,
        store: &Store,
        partition: StoredDatabase,
        own: Option<Origin>,
    ) -> Option<u64> {
        let database = store.get(partition)?;
        if !self.serves(partition) {
            return None;
        }
        Some(database.origin_for(own?).incarnation)
    }

    /// Returns the layout as of the last refresh; `None` before the first map.
    pub fn layout(&self) -> Option<Arc<Layout>> {
        self.layout.read().clone()
    }

    /// Returns the LSN up to which the system database has to be committed for the shard to be sure to have a map.
    pub(super) fn first_map_lsn(&self) -> Lsn {
        self.first_map_lsn.load(Ordering::Acquire)
    }

    /// Returns the directory as of the last refresh.
    pub fn directory(&self) -> Option<Arc<Directory>> {
        self.directory.read().clone()
    }

    /// Notes the mode of a promotion. A refresh has to follow before the first write.
    pub fn set_async(&self, is_async: bool) {
        self.is_async.store(is_async, Ordering::SeqCst);
    }

    /// Reads the map and the marks. A partition that has left accepts no write after this call.
    pub fn refresh(
        &self,
        store: &Store,
        quorum: &Quorum,
        server_id: ServerId,
        now: Stamp,
    ) -> Result<(), StoreError> {
        let Some(system) = store.get(SYSTEM) else {
            return Ok(());
        };
        let mut last_read = self.last_read.lock();
        if system.commit().history.vv != last_read.vv {
            let read = self.read_stored(system, now)?;
            if last_read.assignment.is_none()
                && store.selectable().all(|it| it.last_record() == Lsn::ZERO)
            {
                self.first_map_lsn
                    .store(system.last_record(), Ordering::Release);
            }
            *last_read = read;
        }
        let Some(assignment) = last_read.assignment.clone() else {
            self.publish(None);
            return Ok(());
        };
        let count = assignment.map.partitions.len();
        if count != self.is_served.len() {
            return Err(StoreError::Partitions(count));
        }

        let new = self.derive_layout(store, quorum, server_id, assignment);
        let is_same =
            |old: Arc<Layout>| old.places == new.places && old.assignment == new.assignment;
        if !self.layout().is_some_and(is_same) {
            self.switch_to(store, &Arc::new(new));
        }
        Ok(())
    }

    /// Reads the map, and puts the stored directory into effect.
    fn read_stored(&self, system: &Database, now: Stamp) -> Result<LastRead, StoreError> {
        // Read first, so that a write in between causes another reading.
        let vv = system.commit().history.vv.clone();
        let assignment: Option<Assignment> =
            self.stored(&system.lock_one(Assignment::KEY, now)?)?;
        let mut directory: Option<Directory> =
            self.stored(&system.lock_one(Directory::KEY, now)?)?;
        if let Some(directory) = &mut directory
            && assignment
                .as_ref()
                .is_none_or(|it| it.map.id != directory.cluster)
        {
            directory.forget_addresses();
        }
        *self.directory.write() = directory.map(Arc::new);
        Ok(LastRead {
            vv,
            assignment: assignment.map(Arc::new),
        })
    }

    /// Derives the place of each partition from the map and its marks.
    fn derive_layout(
        &self,
        store: &Store,
        quorum: &Quorum,
        server_id: ServerId,
        assignment: Arc<Assignment>,
    ) -> Layout {
        let own = assignment.shard;
        let marks = Marks::of(&assignment.map.id);

        // A majority may have closed a partition without this instance. A promotion in quorum mode would bring it those
        // marks, but one in Async mode does not, so `Intent` has to stop it.
        let is_async = !quorum.is_member() || self.is_async.load(Ordering::SeqCst);
        let heeds_intent = is_async && !self.omits(Rule::Intent);

        let mut places = Vec::with_capacity(assignment.map.partitions.len());
        for (number, entry) in (0..).map(StoredDatabase).zip(&assignment.map.partitions) {
            let handoff = store.get(number).and_then(|database| {
                let history = &database.commit().history;
                if heeds_intent {
                    marks.last_intended(history, own)
                } else {
                    marks.last_handoff(history)
                }
            });
            let place = match place_of(entry, handoff.as_ref(), own, server_id) {
                Place::Due { .. } if self.omits(Rule::Closed) => Place::Here {
                    moves: entry.moves + 1,
                },
                Place::Left { .. } if self.omits(Rule::Leave) => Place::Here { moves: entry.moves },
                place => place,
            };
            places.push(place);
        }
        Layout {
            assignment,
            marks,
            places,
        }
    }

    /// Puts a layout into effect. The caller holds `last_read`.
    ///
    /// Clients may be sent to a database only while it is open. So the partitions that arrive open before the layout is
    /// published, and those that leave close after it.
    fn switch_to(&self, store: &Store, layout: &Arc<Layout>) {
        assert_eq!(
            layout.places.len(),
            self.is_served.len(),
            "each partition has a place"
        );
        assert!(
            !layout.places.contains(&Place::Unsharded),
            "a shard has no ordinary database"
        );
        let has_left = layout
            .numbered()
            .any(|(number, place)| self.serves(number) && !place.is_served());

        for (number, place) in layout.numbered() {
            if place.is_served() {
                store.set_place(number, place);
            }
        }
        self.publish(Some(layout));
        for (number, place) in layout.numbered() {
            if !place.is_served() {
                store.set_place(number, place);
            }
        }

        if let Some(OnChange(call)) = self.on_change.get() {
            call(has_left);
        }
    }

    fn publish(&self, layout: Option<&Arc<Layout>>) {
        *self.layout.write() = layout.cloned();
        for (number, flag) in self.is_served.iter().enumerate() {
            let is_here = layout.is_some_and(|it| it.places[number].is_served());
            flag.store(is_here, Ordering::Release);
        }
    }

    /// Stores a map or a directory durably, unless a newer one is stored. It takes effect with the next refresh.
    pub(super) fn store<T: Stored>(
        &self,
        store: &Store,
        now: Stamp,
        new: &T,
    ) -> Result<(), StoreError> {
        let system = store.open_stored(SYSTEM)?;
        let mut locked = system.lock_one(T::KEY, now)?;
        locked.own().ok_or(StoreError::NotWriter)?;
        let old: Option<T> = self.stored(&locked)?;
        if old.is_none_or(|old| old.version() < new.version()) {
            let value = serde_json::to_vec(&(&self.deployment, new)).unwrap_or_default();
            let ((), effects) = locked.draft(|draft| {
                draft.delete(T::KEY);
                draft.put(T::KEY, Kind::Hash, &new.version().to_be_bytes(), &value);
            })?;
            locked.commit(&effects)?;
        }
        drop(locked);
        system.flush_all()?;
        system.make_durable().map(drop)
    }

    pub(super) fn stored<T: Stored>(&self, locked: &Locked<'_>) -> Result<Option<T>, StoreError> {
        locked.read(|view| {
            let draft = view.draft();
            let values = draft.elements(T::KEY, Kind::Hash);
            let all = values.filter_map(|(_, value)| decode(&value, self.deployment.as_deref()));
            all.max_by_key(T::version)
        })
    }
}

/// Decodes a value, which is stored with the name of its deployment. In a copy of the volumes, its addresses would lead
/// to the original, so they are left out until the copy's operator sends its own.
fn decode<T: Stored>(value: &[u8], deployment: Option<&str>) -> Option<T> {
    let (home, mut stored): (Option<String>, T) = serde_json::from_slice(value).ok()?;
    if home
        .as_deref()
        .zip(deployment)
        .is_some_and(|(home, own)| home != own)
    {
        stored.forget_addresses();
    }
    Some(stored)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_proto::ShardId;

    #[test]
    fn a_copy_of_the_volumes_does_not_know_the_addresses_of_the_original() {
        let mut original = Assignment::default();
        let shard = original.map.shards.entry(ShardId(0)).or_default();
        shard.primary.host = "shop-0-rw.production.svc".to_owned();
        let value = serde_json::to_vec(&("production/shop-0", &original)).unwrap();
        assert_eq!(decode(&value, Some("production/shop-0")), Some(original));
        let copy: Assignment = decode(&value, Some("staging/shop-0")).unwrap();
        assert!(!copy.map.shards[&ShardId(0)].is_known());
    }
}

//! The map and the directory of a sharded cluster, as hashes in the system database, and the partitions that follow
//! from the map.
//!
//! Each version has its own field, so that a late write of an older one cannot replace a newer one.

use parking_lot::{Mutex, RwLock};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tandem_config::{Config, deployment};
use tandem_link::duplication::Stay;
use tandem_link::shards::{Handoff, Marks, Place};
use tandem_merge::{Kind, Stamp, VersionVector};
use tandem_proto::shards::{Assignment, Directory, Move, Shard, partition_of};
use tandem_store::{Database, Locked, SYSTEM, Store, StoreError};
use tokio::sync::Notify;

/// A host name that never resolves (RFC 6761).
const NOWHERE: &str = "copy.invalid";

/// A versioned value that the operator stores in every shard: the map or the directory.
pub(crate) trait Stored: Serialize + DeserializeOwned {
    const KEY: &[u8];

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
            (shard.primary.host, shard.replicas) = (NOWHERE.to_owned(), None);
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

/// The map and the state of each partition at one moment.
#[derive(Debug)]
pub(crate) struct Layout {
    pub(crate) assignment: Arc<Assignment>,
    pub(crate) marks: Marks,
    /// By number of the partition.
    pub(crate) places: Vec<Place>,
}

impl Layout {
    /// Iterates over the states of the partitions, with their numbers.
    pub(crate) fn numbered(&self) -> impl Iterator<Item = (u32, Place)> {
        (0..).zip(self.places.iter().copied())
    }

    /// Returns the shard to which clients are sent for a partition. That can be ahead of the map.
    pub(crate) fn owner(&self, partition: u32) -> u32 {
        match self.places[partition as usize] {
            Place::Here { .. } | Place::Due { .. } => self.assignment.shard,
            Place::Leaving { to, .. } | Place::Left { to } => to,
            Place::Arriving { from: owner } | Place::Absent { owner } => owner,
        }
    }

    /// Returns the addresses of a shard; `None` if it is newer than the map.
    pub(crate) fn shard(&self, number: u32) -> Option<&Shard> {
        self.assignment.map.shards.get(&number)
    }

    /// Returns the move of a partition that the map orders.
    pub(crate) fn move_of(&self, partition: u32) -> Option<Move> {
        let map = &self.assignment.map;
        let entry = map.partitions.get(partition as usize)?;
        entry.to.map(|_| Move {
            cluster: map.id.clone(),
            partition,
            number: entry.moves + 1,
        })
    }

    /// Returns the relation of this shard to a partition.
    pub(crate) fn stay(&self, partition: u32) -> Option<Stay> {
        let (moves, is_served) = match *self.places.get(partition as usize)? {
            Place::Here { moves } => (moves, true),
            _ => (
                self.assignment.map.partitions[partition as usize].moves,
                false,
            ),
        };
        Some(Stay { moves, is_served })
    }

    /// Returns the last move in the local copy of a partition.
    pub(crate) fn handoff(&self, database: &Database) -> Option<Handoff> {
        self.marks.last_handoff(&database.commit().history)
    }
}

/// Called with each new layout, and with whether a partition has stopped being served. It must not block.
pub(crate) struct OnChange(pub(crate) Box<dyn Fn(bool) + Send + Sync>);

impl std::fmt::Debug for OnChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OnChange")
    }
}

/// The part of an instance in a sharded cluster.
#[derive(Debug)]
pub(crate) struct Shards {
    /// Whether each partition is [`Place::Here`]. Empty without `cluster-enabled`.
    is_served: Box<[AtomicBool]>,
    layout: RwLock<Option<Arc<Layout>>>,
    directory: RwLock<Option<Arc<Directory>>>,
    /// The stored map, with the version vector of the system database when it was read. Held during a refresh.
    read: Mutex<(VersionVector, Option<Arc<Assignment>>)>,
    /// Signalled when the layout has changed.
    pub(crate) changed: Notify,
    pub(crate) on_change: OnceLock<OnChange>,
}

impl Shards {
    pub(super) fn new(config: &Config) -> Self {
        let count = config.databases * u32::from(config.cluster_enabled);
        Self {
            is_served: (0..count).map(|_| AtomicBool::new(false)).collect(),
            layout: RwLock::default(),
            directory: RwLock::default(),
            read: Mutex::default(),
            changed: Notify::new(),
            on_change: OnceLock::new(),
        }
    }

    /// Whether the instance belongs to a shard.
    #[inline]
    pub(crate) fn is_enabled(&self) -> bool {
        !self.is_served.is_empty()
    }

    #[inline]
    pub(crate) fn partition_of(&self, slot: u16) -> u32 {
        partition_of(slot, self.is_served.len() as u32)
    }

    /// Whether commands on a partition run here.
    #[inline]
    pub(crate) fn serves(&self, partition: u32) -> bool {
        let flag = self.is_served.get(partition as usize);
        flag.is_some_and(|it| it.load(Ordering::Acquire))
    }

    /// Returns the layout as of the last refresh; `None` before the first map.
    pub(crate) fn layout(&self) -> Option<Arc<Layout>> {
        self.layout.read().clone()
    }

    /// Returns the directory as of the last refresh.
    pub(crate) fn directory(&self) -> Option<Arc<Directory>> {
        self.directory.read().clone()
    }

    /// Reads the map and the marks. A partition that has left accepts no write after this call.
    pub(super) fn refresh(
        &self,
        store: &Store,
        (server_id, now): (u32, Stamp),
    ) -> Result<(), StoreError> {
        let Some(system) = store.get(SYSTEM) else {
            return Ok(());
        };
        let mut read = self.read.lock();
        if system.commit().history.vv != read.0 {
            // Read first, so that a write in between causes another reading.
            let vv = system.commit().history.vv.clone();
            let assignment: Option<Assignment> = stored(&system.lock_one(Assignment::KEY, now)?)?;
            let mut directory: Option<Directory> = stored(&system.lock_one(Directory::KEY, now)?)?;
            if let Some(directory) = &mut directory
                && assignment
                    .as_ref()
                    .is_none_or(|it| it.map.id != directory.cluster)
            {
                directory.forget_addresses();
            }
            *self.directory.write() = directory.map(Arc::new);
            *read = (vv, assignment.map(Arc::new));
        }
        let Some(assignment) = read.1.clone() else {
            self.publish(None);
            return Ok(());
        };
        let count = assignment.map.partitions.len();
        if count != self.is_served.len() {
            return Err(StoreError::Partitions(count));
        }
        let marks = Marks::of(&assignment.map.id);
        let place = |(number, entry)| {
            let database = store.get(number);
            let handoff = database.and_then(|it| marks.last_handoff(&it.commit().history));
            Place::of(entry, handoff.as_ref(), (assignment.shard, server_id))
        };
        let places: Vec<Place> = assignment.map.numbered().map(place).collect();
        let is_same = |old: Arc<Layout>| old.places == places && old.assignment == assignment;
        if self.layout().is_some_and(is_same) {
            return Ok(());
        }
        let layout = Arc::new(Layout {
            assignment,
            marks,
            places,
        });
        // Clients are sent to a database only while it is open.
        let reside = |is_served: bool| {
            for (number, place) in layout.numbered() {
                if matches!(place, Place::Here { .. }) == is_served {
                    store.set_residence(number, marks.residence(place));
                }
            }
        };
        let has_left =
            |(number, place)| self.serves(number) && !matches!(place, Place::Here { .. });
        let has_left = layout.numbered().any(has_left);
        reside(true);
        self.publish(Some(&layout));
        reside(false);
        self.changed.notify_one();
        if let Some(OnChange(call)) = self.on_change.get() {
            call(has_left);
        }
        Ok(())
    }

    fn publish(&self, layout: Option<&Arc<Layout>>) {
        *self.layout.write() = layout.cloned();
        for (number, flag) in self.is_served.iter().enumerate() {
            let is_here = layout.is_some_and(|it| matches!(it.places[number], Place::Here { .. }));
            flag.store(is_here, Ordering::Release);
        }
    }

    /// Stores a map or a directory durably, unless a newer one is stored. It takes effect with the next refresh.
    pub(crate) fn store<T: Stored>(store: &Store, now: Stamp, new: &T) -> Result<(), StoreError> {
        let system = store.open_stored(SYSTEM)?;
        let mut locked = system.lock_one(T::KEY, now)?;
        locked.own().ok_or(StoreError::NotWriter)?;
        if stored::<T>(&locked)?.is_none_or(|old| old.version() < new.version()) {
            let value = serde_json::to_vec(&(deployment::name(), new)).unwrap_or_default();
            let ((), effects) = locked.draft(|draft| {
                draft.delete(T::KEY);
                draft.put(T::KEY, Kind::Hash, &new.version().to_be_bytes(), &value);
            })?;
            locked.commit(&effects)?;
        }
        drop(locked);
        system.flush_all()?;
        system.sync().map(drop)
    }
}

fn stored<T: Stored>(locked: &Locked<'_>) -> Result<Option<T>, StoreError> {
    locked.read(|view| {
        let draft = view.draft();
        let values = draft.elements(T::KEY, Kind::Hash);
        let all = values.filter_map(|(_, value)| decode(&value, deployment::name().as_deref()));
        all.max_by_key(T::version)
    })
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

    #[test]
    fn a_copy_of_the_volumes_does_not_know_the_addresses_of_the_original() {
        let mut original = Assignment::default();
        let shard = original.map.shards.entry(0).or_default();
        shard.primary.host = "shop-0-rw.production.svc".to_owned();
        let value = serde_json::to_vec(&("production/shop-0", &original)).unwrap();
        assert_eq!(decode(&value, Some("production/shop-0")), Some(original));
        let copy: Assignment = decode(&value, Some("staging/shop-0")).unwrap();
        assert_eq!(copy.map.shards[&0].primary.host, NOWHERE);
    }
}

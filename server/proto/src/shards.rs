//! The map of a sharded cluster, which the operator sends to every shard, and the status with which a shard answers.
//!
//! ```text
//! key ─ CRC16 ─▶ one of 16,384 slots ─ equal ranges ─▶ partition ─ map ─▶ shard
//! ```
//!
//! A partition is the database of the same number in its shard.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use crc::{CRC_16_XMODEM, Crc, Table};
use serde::{Deserialize, Serialize};

use crate::address::{Address, Contacts, is_host};
use crate::ids::{Epoch, InstanceId, ShardId, StoredDatabase};
use crate::status::Route;
use crate::status::transfer::TransferStatus;

/// Number of hash slots, as in Redis Cluster.
pub const SLOTS: u32 = 16_384;

static CRC16: Crc<u16, Table<16>> = Crc::<u16, Table<16>>::new(&CRC_16_XMODEM);

/// Returns the hash tag of a key: the bytes between its first `{` and the next `}`, if there are any.
#[inline]
pub fn tag_of(key: &[u8]) -> Option<&[u8]> {
    let rest = &key[key.iter().position(|byte| *byte == b'{')? + 1..];
    let length = rest.iter().position(|byte| *byte == b'}')?;
    (length > 0).then(|| &rest[..length])
}

/// Returns the slot of a key. If the key has a hash tag, only that counts.
#[inline]
pub fn slot_of(key: &[u8]) -> u16 {
    CRC16.checksum(tag_of(key).unwrap_or(key)) % SLOTS as u16
}

/// Returns a hash tag that has this slot.
pub fn tag_for(slot: u16) -> String {
    static TAGS: LazyLock<Vec<u32>> = LazyLock::new(|| {
        let mut tags = vec![0; SLOTS as usize];
        // These numbers cover all slots. The least one of each slot is written last.
        for number in (0..0x5_0000).rev() {
            tags[usize::from(slot_of(format!("{number:x}").as_bytes()))] = number;
        }
        tags
    });
    format!("{:x}", TAGS[usize::from(slot) % TAGS.len()])
}

/// Returns the partition of a slot, in a cluster with `count` partitions.
#[inline]
pub fn partition_of(slot: u16, count: u32) -> u32 {
    u32::from(slot) * count / SLOTS
}

/// Start of the refusal to read or restore a partition that is elsewhere. It follows the code `ERR` instead of having
/// its own, because released tools know it by these words.
pub const NOT_SERVED: &str = "this shard does not serve partition";

/// Returns the slots of a partition, in a cluster with `count` partitions.
pub fn slots_of(partition: u32, count: u32) -> RangeInclusive<u16> {
    let first = |partition: u32| (partition * SLOTS).div_ceil(count) as u16;
    first(partition)..=first(partition + 1) - 1
}

/// The shards of a cluster, and the owner of each partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Map {
    /// Identifies the cluster. It never changes.
    pub id: String,
    /// Rises with every change.
    pub epoch: u64,
    /// The shards by number.
    pub shards: BTreeMap<ShardId, Shard>,
    /// The partitions in the order of their slots.
    pub partitions: Vec<Partition>,
}

/// The addresses of a shard. They lead to its current instances, so a failover does not change the map.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// Address of the instance that takes writes.
    pub primary: Address,
    /// Address of the replicas, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<Address>,
}

impl Shard {
    /// A host name that never resolves (RFC 6761).
    const NOWHERE: &str = "copy.invalid";

    /// Removes the addresses, because they lead to another cluster.
    pub fn forget(&mut self) {
        (self.primary.host, self.replicas) = (Self::NOWHERE.to_owned(), None);
    }

    /// Whether it has its addresses.
    pub fn is_known(&self) -> bool {
        self.primary.host != Self::NOWHERE
    }
}

/// The entry of a partition in the map.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    /// The shard that owns it.
    pub shard: ShardId,
    /// Number of its completed moves.
    #[serde(default)]
    pub moves: u32,
    /// The shard to which it is moving.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<ShardId>,
    /// Whether the owner is asked to keep it. The order stays until the owner [confirms](ShardStatus::kept) that.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_cancelled: bool,
    /// Number of orders that were taken back since the last completed move.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cancelled: u32,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Partition {
    /// Returns an entry without cancellations.
    pub fn new(shard: ShardId, moves: u32, to: Option<ShardId>) -> Self {
        Self {
            shard,
            moves,
            to,
            ..Self::default()
        }
    }

    /// Returns a value that rises with every change of the entry.
    pub fn progress(&self) -> impl Ord + use<> {
        (
            self.moves,
            self.cancelled,
            self.to.is_some(),
            self.is_cancelled,
        )
    }

    /// Whether a shard owns the partition or is receiving it.
    pub fn involves(&self, shard: ShardId) -> bool {
        self.shard == shard || self.to == Some(shard)
    }
}

impl Map {
    /// Iterates over the partitions with their numbers.
    pub fn numbered(&self) -> impl DoubleEndedIterator<Item = (u32, &Partition)> {
        (0..self.partitions.len() as u32).zip(&self.partitions)
    }

    /// Iterates over the numbers of the partitions that a shard owns.
    pub fn owned_by(&self, shard: ShardId) -> impl DoubleEndedIterator<Item = u32> {
        let owned = self.numbered().filter(move |(_, one)| one.shard == shard);
        owned.map(|(number, _)| number)
    }

    /// Whether every partition names listed shards and can move again, and every shard has valid addresses.
    pub fn is_valid(&self) -> bool {
        let is_listed = |shard: ShardId| self.shards.contains_key(&shard);
        let is_placed = |one: &Partition| {
            one.moves < u32::MAX
                && is_listed(one.shard)
                && one.to.is_none_or(|to| to != one.shard && is_listed(to))
        };
        let shards = self.shards.values();
        let mut addresses = shards.flat_map(|one| one.replicas.iter().chain([&one.primary]));
        !self.id.is_empty()
            && self.partitions.iter().all(is_placed)
            && addresses.all(|one| is_host(&one.host) && one.port > 0)
    }
}

/// The map as one shard has it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// Number of that shard.
    pub shard: ShardId,
    /// The map.
    pub map: Map,
}

/// The instances of all shards, which clients see as nodes. Unlike the map, it changes with every failover, and no
/// guarantee depends on it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directory {
    /// Id of the cluster.
    pub cluster: String,
    /// Rises with every change.
    pub version: u64,
    /// The shards by number. Clients reach one that has no nodes at its addresses in the map.
    pub shards: BTreeMap<ShardId, Roster>,
}

/// The instances of one shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// Whether the partitions of the shard are not served.
    pub is_down: bool,
    /// The instance that takes the writes, or took them last, comes first.
    pub nodes: Vec<Node>,
}

impl Roster {
    /// Makes an instance the working master, if it is listed.
    pub fn promote(&mut self, id: &InstanceId) {
        if let Some(at) = self.nodes.iter().position(|it| it.instance_id == *id) {
            self.nodes.swap(0, at);
            self.nodes[0].health = Health::Online;
            self.is_down = false;
        }
    }
}

/// The message with which an instance tells the cluster that it takes the writes of its shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// Id of the cluster.
    pub cluster: String,
    /// Number of the shard.
    pub shard: ShardId,
    /// The epoch in which the instance is the primary.
    pub epoch: Epoch,
    /// The route of the `rw-port`, which names the instance. If it has no address, the recipient uses the sender's.
    pub route: Route,
    /// The `rw-port`.
    pub port: u16,
    /// The instances of its group that do not follow it.
    pub absent: Vec<InstanceId>,
}

/// An instance of a shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Its name, which outlasts its volume.
    pub name: String,
    /// Id of its data directory.
    pub instance_id: InstanceId,
    /// Its addresses.
    pub contacts: Contacts,
    /// Whether clients should use it.
    pub health: Health,
    /// The IP address and client port at which the operator last saw it. Earlier operators leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Address>,
    /// The highest epoch that it had seen then.
    #[serde(default)]
    pub epoch: Epoch,
}

/// The state of a node, as in `CLUSTER SHARDS`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Health {
    /// It serves clients.
    #[default]
    Online,
    /// It answers, but its data may be old or incomplete.
    Loading,
    /// It does not answer.
    Failed,
}

/// The cluster into which a single master grows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Successor {
    /// Its id.
    pub cluster: String,
    /// The address to which clients are sent, once it has taken over.
    pub address: Option<Address>,
}

/// Identifies one move of a partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Move {
    /// Id of the cluster.
    pub cluster: String,
    /// Number of the partition.
    pub partition: StoredDatabase,
    /// Number of the move among those of the partition, from 1.
    pub number: u32,
    /// Number of cancelled orders that had the same `number`. The new shard of one may not know of its end.
    pub cancelled: u32,
}

/// The reply to `TANDEM SHARDS STATUS`. Only a master reports arrivals.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ShardStatus {
    /// The stored map; `None` before the first one.
    pub assignment: Option<Assignment>,
    /// The partitions that are moving here according to that map.
    pub arrivals: BTreeMap<u32, Arrival>,
    /// Partitions that have left, and of which an instance still has a copy. They cannot come back yet.
    pub leftovers: BTreeSet<u32>,
    /// Version of the stored directory, or 0. Absent before the first map, and in releases without a directory.
    pub directory_version: Option<u64>,
    /// Partitions whose move is cancelled, and that no instance of this shard has begun to give away or can begin to.
    pub kept: BTreeSet<u32>,
    /// Partitions that have begun to leave although the map orders no move, each with its new shard.
    pub departures: BTreeMap<u32, ShardId>,
    /// The partitions that it serves.
    pub loads: BTreeMap<u32, Load>,
    /// This instance's `rw-port`, if it takes the writes of its shard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entrance_port: Option<u16>,
    /// In quorum mode, the addresses of the instances of each shard, at which tools look for an elected primary.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub nodes: BTreeMap<ShardId, Vec<Address>>,
}

/// The size and the use of a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Load {
    /// Estimated bytes on disk.
    pub disk_bytes: u64,
    /// Bytes that count against `maxdata`, if that is set.
    pub data_bytes: u64,
    /// Commands per second at the master, averaged over minutes; `None` during the first seconds.
    pub commands: Option<u64>,
}

/// Progress of a partition towards its new shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// The current step.
    pub phase: ArrivalPhase,
    /// Reason why the step waits or has failed.
    pub reason: String,
    /// Progress of the copy, if it is a full resync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<TransferStatus>,
}

/// The steps of a move.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArrivalPhase {
    /// The old shard serves the partition, and the new one follows it.
    #[default]
    Copying,
    /// The old shard has stopped, and the new one waits for its last writes.
    Switching,
    /// The new shard serves the partition.
    Serving,
    /// All its instances have the partition on disk, so the old shard may drop it.
    Complete,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_slots_of_redis_cluster() {
        for (key, slot) in [("123456789", 12_739), ("foo", 12_182), ("", 0)] {
            assert_eq!(slot_of(key.as_bytes()), slot, "{key}");
        }
        let untagged = |key: &str| CRC16.checksum(key.as_bytes()) % 16_384;
        for (key, hashed) in [
            ("a{foo}b{bar}", "foo"),
            ("a{{foo}}", "{foo"),
            ("a{}{foo}", "a{}{foo}"),
            ("}a{foo", "}a{foo"),
        ] {
            assert_eq!(slot_of(key.as_bytes()), untagged(hashed), "{key}");
        }
    }

    #[test]
    fn the_ranges_of_the_partitions_cover_each_slot_once() {
        for count in [1, 3, 64, 255, 256] {
            let ranges = (0..count).flat_map(|at| slots_of(at, count).map(move |slot| (slot, at)));
            let slots = (0..16_384).map(|slot| (slot, partition_of(slot, count)));
            assert!(ranges.eq(slots), "{count}");
        }
    }
}

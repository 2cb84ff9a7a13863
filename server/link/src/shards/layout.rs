//! A snapshot of the partitions of a shard.

use super::marks::Marks;
use crate::duplication::Stay;
use std::sync::Arc;
use tandem_proto::shards::{Assignment, Move, Partition, Shard};
use tandem_proto::{ShardId, StoredDatabase};
use tandem_store::Place;

/// The map and the state of each partition at one moment.
#[derive(Debug)]
pub struct Layout {
    /// The map.
    pub assignment: Arc<Assignment>,
    /// The marks of its cluster.
    pub marks: Marks,
    /// By number of the partition.
    pub places: Vec<Place>,
}

impl Layout {
    /// Iterates over the states of the partitions, with their numbers.
    pub fn numbered(&self) -> impl Iterator<Item = (StoredDatabase, Place)> {
        (0..).map(StoredDatabase).zip(self.places.iter().copied())
    }

    /// Iterates over the partitions with their entries in the map.
    pub fn entries(&self) -> impl Iterator<Item = (StoredDatabase, &Partition)> {
        (0..)
            .map(StoredDatabase)
            .zip(&self.assignment.map.partitions)
    }

    /// Returns the shard to which clients are sent for a partition. That can be ahead of the map.
    pub fn owner(&self, partition: StoredDatabase) -> ShardId {
        match self.places[partition.index()] {
            Place::Unsharded | Place::Here { .. } | Place::Due { .. } => self.assignment.shard,
            Place::Leaving { to, .. } | Place::Left { to } => to,
            Place::Arriving { from: owner } | Place::Absent { owner } => owner,
        }
    }

    /// Returns the addresses of a shard; `None` if it is newer than the map.
    pub fn shard(&self, number: ShardId) -> Option<&Shard> {
        self.assignment.map.shards.get(&number)
    }

    /// Returns the move of a partition that the map orders.
    pub fn move_of(&self, partition: StoredDatabase) -> Option<Move> {
        let map = &self.assignment.map;
        let entry = map.partitions.get(partition.index())?;
        entry.to.is_some().then(|| Move {
            cluster: map.id.clone(),
            partition,
            number: entry.moves + 1,
            cancelled: entry.cancelled,
        })
    }

    /// Returns the new shard, if the map orders this very move away from here.
    pub(super) fn destination(&self, id: &Move) -> Option<ShardId> {
        if self.move_of(id.partition)? != *id {
            return None;
        }
        let entry = self.assignment.map.partitions[id.partition.index()];
        if entry.shard != self.assignment.shard {
            return None;
        }
        entry.to
    }

    /// Returns the relation of this shard to a partition.
    pub fn stay(&self, partition: StoredDatabase) -> Option<Stay> {
        let stay = match *self.places.get(partition.index())? {
            Place::Here { moves } => Stay {
                moves,
                is_served: true,
            },
            _ => Stay {
                moves: self.assignment.map.partitions[partition.index()].moves,
                is_served: false,
            },
        };
        Some(stay)
    }
}

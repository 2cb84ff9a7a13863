//! The state of a database that is a partition of a sharded cluster.

use tandem_proto::ShardId;

/// The state of a partition on one instance. `shards.rs` in `link` derives it from the map and the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Place {
    /// It is an ordinary database.
    #[default]
    Unsharded,
    /// It is served here, after this number of moves.
    Here { moves: u32 },
    /// The move with this number has begun, and the local master writes only its last mark.
    Leaving { number: u32, to: ShardId },
    /// It has left, and the new shard may still need the local copy.
    Left { to: ShardId },
    /// It is being copied here, while another shard serves it.
    Arriving { from: ShardId },
    /// The old shard has stopped serving it, and its last writes are on their way here.
    Due { from: ShardId },
    /// Another shard has it. The store does not list it, and its data is garbage.
    Absent { owner: ShardId },
}

impl Place {
    /// Whether clients can use it.
    #[inline]
    pub fn is_served(self) -> bool {
        matches!(self, Self::Unsharded | Self::Here { .. })
    }

    /// Whether the local master can write records to it, if only heartbeats.
    #[inline]
    pub fn is_written(self) -> bool {
        self.is_served() || matches!(self, Self::Leaving { .. })
    }

    /// Whether it belongs to another shard, which needs nothing from here.
    #[inline]
    pub fn is_absent(self) -> bool {
        matches!(self, Self::Absent { .. })
    }

    /// Returns a number that differs for each time that a partition is here, and changes the incarnation of the local
    /// origin in it. So a writer never continues an origin whose records it has discarded (merge-model.md, rule 8).
    /// It is never 0 for a partition, because links do not return the records of an instance's own origin to it.
    pub fn stay(self) -> u64 {
        match self {
            Self::Unsharded => 0,
            Self::Here { moves } => u64::from(moves) + 1,
            Self::Leaving { number, .. } => number.into(),
            _ => 1,
        }
    }
}

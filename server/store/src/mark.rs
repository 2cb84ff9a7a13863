//! Marks: facts about a database that travel in its log, in order with the data.
//!
//! A mark has to reach every copy, and to survive flushes, checkpoints and full resyncs, even on an instance whose
//! release does not know it. Every release does that for closed origins (merge-model.md, rule 10). So a mark is stored
//! as a closed origin that no writer can have, because server ids end at 2^31 - 1. Only this module knows the encoding:
//!
//! ```text
//!               server id   epoch (bits)                incarnation (bits)
//! Level         2^32 - 5    level (64)                  0
//! Move: Intent  2^32 - 2    !cluster (32), move (32)    1 (32), new shard (32)
//!       Leave   2^32 - 2    cluster (32), move (32)     masters (32), new shard (32)
//!       Closed  2^32 - 2    cluster (32), move (32)     0 (32), server id (32)
//! Swap          2^32 - 1    1 (1), generation (63)      writer (48), number (8), stored number (8)
//! ```
//!
//! `Intent` looks like the `Leave` of another cluster, so a release that does not know it ignores it. Stored logs also have
//! marks with the ids 2^32 - 3 and 2^32 - 4, which have no meaning. A new kind of mark takes the next lower server id.

#[cfg(test)]
mod tests;

use std::num::NonZeroU32;
use tandem_merge::{Dot, History, Origin, OriginIndex, RecordHeader, Stamp};
use tandem_proto::{Epoch, ServerId, ShardId};

const LEVEL_SERVER_ID: ServerId = ServerId(u32::MAX - 4);
const MOVE_SERVER_ID: ServerId = ServerId(u32::MAX - 1);
const GENERATION_MAX: u64 = (1 << 63) - 1;

/// This origin and all greater ones are entries of swaps.
const FIRST_SWAP: Origin = Origin {
    server_id: ServerId(u32::MAX),
    epoch: Epoch(1 << 63),
    incarnation: 0,
};

/// A fact that a record adds to the history of its database. Writing it again has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// Later records may need a release of this level.
    Level(u32),
    /// The old shard has taken a step in giving the partition away.
    Move(MoveMark),
    /// `SWAPDB` has given a database a number.
    Swap(SwapEntry),
}

/// One step of one move of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MoveMark {
    /// A hash of the cluster's id.
    pub cluster: u32,
    /// Number of the move. Each partition counts from 1.
    pub number: u32,
    /// The step.
    pub step: MoveStep,
}

/// The steps of the old shard, in their order. `shards.rs` in `link` explains them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum MoveStep {
    /// A quorum is about to give the partition to the shard `to`.
    Intent { to: ShardId },
    /// The shard, which has this number of masters, has stopped serving the partition in favour of the shard `to`.
    Leave { to: ShardId, masters: NonZeroU32 },
    /// The master with this server id has written its last record.
    Closed { server_id: ServerId },
}

/// One entry of the [numbering](crate::numbering) that a swap has produced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SwapEntry {
    pub(crate) swap: SwapId,
    /// The number that clients select.
    pub(crate) number: u8,
    /// The stored database that they reach.
    pub(crate) stored: u8,
}

/// Identifies a swap. The greatest one is in effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SwapId {
    /// At most [`GENERATION_MAX`].
    generation: u64,
    /// 48 random bits of the writer's origin, which break a tie.
    writer: u64,
}

impl Mark {
    /// Whether a history has this mark.
    pub fn is_in(self, history: &History) -> bool {
        self.record_in(history).is_some()
    }

    /// Returns the record that brought this mark into a history.
    pub fn record_in(self, history: &History) -> Option<Dot> {
        history.ends.get(&self.encode()).copied()
    }

    /// Returns the origin that a record closes in order to carry this mark.
    pub(crate) const fn encode(self) -> Origin {
        match self {
            Self::Level(level) => Origin {
                server_id: LEVEL_SERVER_ID,
                epoch: Epoch(level as u64),
                incarnation: 0,
            },
            Self::Move(mark) => mark.encode(),
            Self::Swap(entry) => entry.encode(),
        }
    }
}

impl MoveMark {
    /// Iterates over the `Leave` and `Closed` marks of a cluster, each with its record, from the latest move back.
    pub fn switches_in(history: &History, cluster: u32) -> impl Iterator<Item = (Self, Dot)> {
        let first = move_origin(cluster, 0, 0);
        let last = move_origin(cluster, u32::MAX, u64::MAX);
        let ends = history.ends.range(first..=last).rev();
        ends.map(|(origin, record)| (Self::decode(origin), *record))
    }

    /// Whether this origin has written a `Closed` mark, which has to stay its last record.
    pub(crate) fn has_closed(history: &History, writer: OriginIndex) -> bool {
        let first = move_origin(0, 0, 0);
        let last = move_origin(u32::MAX, u32::MAX, u64::MAX);
        history.ends.range(first..=last).any(|(origin, record)| {
            record.origin == writer && matches!(Self::decode(origin).step, MoveStep::Closed { .. })
        })
    }

    /// Iterates over the `Intent` marks of a cluster, each with its record, from the latest move back.
    pub fn intents_in(history: &History, cluster: u32) -> impl Iterator<Item = (Self, Dot)> {
        Self::switches_in(history, !cluster).filter_map(move |(mark, record)| {
            let MoveStep::Leave { to, .. } = mark.step else {
                return None;
            };
            let intent = Self {
                cluster,
                number: mark.number,
                step: MoveStep::Intent { to },
            };
            Some((intent, record))
        })
    }

    const fn encode(self) -> Origin {
        let Self {
            cluster,
            number,
            step,
        } = self;
        match step {
            MoveStep::Intent { to } => move_origin(!cluster, number, join(1, to.0)),
            MoveStep::Leave { to, masters } => {
                move_origin(cluster, number, join(masters.get(), to.0))
            }
            MoveStep::Closed { server_id } => move_origin(cluster, number, join(0, server_id.0)),
        }
    }

    /// Decodes a `Leave` or a `Closed`. Only a reader that knows its cluster can recognise an `Intent`.
    fn decode(origin: &Origin) -> Self {
        let (cluster, number) = split(origin.epoch.0);
        let (masters, subject) = split(origin.incarnation);
        let step = match NonZeroU32::new(masters) {
            Some(masters) => MoveStep::Leave {
                to: ShardId(subject),
                masters,
            },
            None => MoveStep::Closed {
                server_id: ServerId(subject),
            },
        };
        Self {
            cluster,
            number,
            step,
        }
    }
}

const fn move_origin(cluster: u32, number: u32, incarnation: u64) -> Origin {
    Origin {
        server_id: MOVE_SERVER_ID,
        epoch: Epoch(join(cluster, number)),
        incarnation,
    }
}

const fn join(high: u32, low: u32) -> u64 {
    (high as u64) << 32 | low as u64
}

fn split(both: u64) -> (u32, u32) {
    ((both >> 32) as u32, both as u32)
}

impl SwapId {
    /// Returns the id of the swap that follows `previous`.
    ///
    /// The generation follows the clock, so that the later of two concurrent swaps wins. If the clock is behind the
    /// previous swap, the generation still rises.
    pub(crate) fn after(previous: Option<Self>, now: Stamp, writer: Origin) -> Self {
        let least = previous.map_or(0, |it| GENERATION_MAX.min(it.generation + 1));
        Self {
            generation: least.max(now & GENERATION_MAX),
            writer: writer.incarnation >> 16,
        }
    }
}

impl SwapEntry {
    /// Iterates over the entries in a history, oldest swap first.
    pub(crate) fn all_in(history: &History) -> impl DoubleEndedIterator<Item = Self> {
        let ends = history.ends.range(FIRST_SWAP..);
        ends.filter_map(|(origin, _)| Self::decode(origin))
    }

    /// Returns two numbers that identify the entry. Archives store them.
    pub(crate) fn fingerprint(self) -> (u64, u64) {
        let origin = self.encode();
        (origin.epoch.0, origin.incarnation)
    }

    const fn encode(self) -> Origin {
        let numbers = u16::from_be_bytes([self.number, self.stored]);
        Origin {
            server_id: FIRST_SWAP.server_id,
            epoch: Epoch(FIRST_SWAP.epoch.0 | self.swap.generation),
            incarnation: self.swap.writer << 16 | numbers as u64,
        }
    }

    fn decode(origin: &Origin) -> Option<Self> {
        if !is_swap(origin) {
            return None;
        }
        let swap = SwapId {
            generation: origin.epoch.0 & GENERATION_MAX,
            writer: origin.incarnation >> 16,
        };
        let [.., number, stored] = origin.incarnation.to_be_bytes();
        Some(Self {
            swap,
            number,
            stored,
        })
    }
}

#[inline]
fn is_swap(origin: &Origin) -> bool {
    *origin >= FIRST_SWAP
}

/// Whether a record that closes these origins carries a swap.
#[inline]
pub(crate) fn carries_swap(closes: &[Origin]) -> bool {
    closes.iter().any(is_swap)
}

/// Removes the marks of a swap from a record. Returns whether it had any.
pub fn strip_swap(header: &mut RecordHeader) -> bool {
    let had_swap = carries_swap(&header.closes);
    header.closes.retain(|origin| !is_swap(origin));
    had_swap
}

/// Removes the marks of all swaps from a history.
pub fn forget_swaps(history: &mut History) {
    history.ends.retain(|origin, _| !is_swap(origin));
}

/// Removes the marks of all swaps but one from a history.
pub(crate) fn forget_other_swaps(history: &mut History, kept: SwapId) {
    let is_kept = |origin: &Origin| SwapEntry::decode(origin).is_none_or(|it| it.swap == kept);
    history.ends.retain(|origin, _| is_kept(origin));
}

//! The marks with which the old shard gives a partition away.
//!
//! Like a [numbering](tandem_store::numbering), a mark is a closed origin that no writer can have, which survives
//! flushes, checkpoints and full resyncs:
//!
//! ```text
//! server id 2^32 - 2 | epoch: cluster (32 bits), move (32) | incarnation  Leave:  masters (32), new shard (32)
//!                                                                         Closed: 0 (32), server id (32)
//! ```
//!
//! Marks of other clusters, which a restored backup can contain, are ignored.

use crate::reservations::Frontier;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use tandem_merge::{Dot, History, Origin};
use tandem_proto::shards::Partition;
use tandem_store::Place;

const MARK_SERVER_ID: u32 = u32::MAX - 1;

/// The marks of one cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marks {
    cluster: u32,
}

/// The marks of the last move that a copy of a partition has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Handoff {
    /// Number of the move.
    pub(super) number: u32,
    /// The new shard.
    pub(super) to: u32,
    /// Number of masters in the old shard.
    masters: usize,
    /// Server ids of those that have written their last record.
    closed: BTreeSet<u32>,
    /// The records of all marks.
    pub(super) records: Frontier,
}

impl Marks {
    /// Returns the marks of the cluster with this id.
    pub fn of(id: &str) -> Self {
        let digest = Sha256::digest(id);
        let cluster = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
        Self { cluster }
    }

    /// Returns the marks whose `Leave` is the `Intent` of this cluster. Earlier releases take them for another cluster's.
    #[must_use]
    pub fn intents(self) -> Self {
        Self {
            cluster: !self.cluster,
        }
    }

    fn mark(self, number: u32, high: u32, low: u32) -> Origin {
        Origin {
            server_id: MARK_SERVER_ID,
            epoch: u64::from(self.cluster) << 32 | u64::from(number),
            incarnation: u64::from(high) << 32 | u64::from(low),
        }
    }

    /// Returns the mark that begins a move from a shard with this number of masters.
    pub fn leave(self, number: u32, to: u32, masters: usize) -> Origin {
        self.mark(number, masters.max(1) as u32, to)
    }

    /// Returns the mark with which a master ends its writes.
    pub fn closed(self, number: u32, server_id: u32) -> Origin {
        self.mark(number, 0, server_id)
    }

    /// Iterates over the marks in a history, oldest first: the move, both halves of the incarnation, and the record.
    fn all(self, history: &History) -> impl DoubleEndedIterator<Item = (u32, u32, u32, Dot)> {
        let range = self.mark(0, 0, 0)..=self.mark(u32::MAX, u32::MAX, u32::MAX);
        history.ends.range(range).map(|(mark, dot)| {
            let (high, low) = ((mark.incarnation >> 32) as u32, mark.incarnation as u32);
            (mark.epoch as u32, high, low, *dot)
        })
    }

    /// Returns the last move in a history.
    pub(super) fn last_handoff(self, history: &History) -> Option<Handoff> {
        let (number, ..) = self.all(history).next_back()?;
        let mut handoff = Handoff {
            number,
            ..Handoff::default()
        };
        for (_, high, low, dot) in self.all(history).rev().take_while(|it| it.0 == number) {
            match high {
                0 => drop(handoff.closed.insert(low)),
                masters => (handoff.masters, handoff.to) = (masters as usize, low),
            }
            let writer = history.origins.origin(dot.origin)?;
            handoff.records.join(&Frontier::up_to(writer, dot.sequence));
        }
        Some(handoff)
    }

    /// Returns the last move in a history, if it has this number.
    pub(super) fn handoff(self, number: u32, history: &History) -> Option<Handoff> {
        self.last_handoff(history).filter(|it| it.number == number)
    }

    /// Returns the last move in a history of the shard `own`, taking an `Intent` for `Leave`.
    pub(super) fn last_intended(self, history: &History, own: u32) -> Option<Handoff> {
        let intent = self
            .intents()
            .last_handoff(history)
            .filter(|it| it.to != own);
        intent
            .into_iter()
            .chain(self.last_handoff(history))
            .max_by_key(|it| it.number)
    }

    /// Returns the server ids of the masters that a partition has left. No record of their origins can follow.
    pub fn former_masters(self, history: &History) -> BTreeSet<u32> {
        let closed = self.all(history).filter(|(_, high, ..)| *high == 0);
        closed.map(|(_, _, server_id, _)| server_id).collect()
    }
}

/// Returns the state of a partition on an instance of the shard `own`. Marks that are newer than the map take
/// precedence.
pub fn place_of(entry: &Partition, handoff: Option<&Handoff>, own: u32, server_id: u32) -> Place {
    let from = entry.shard;
    match handoff.filter(|it| it.number > entry.moves) {
        None if from == own => Place::Here { moves: entry.moves },
        None if entry.to == Some(own) => Place::Arriving { from },
        None => Place::Absent { owner: from },
        Some(it) if it.to == own && it.closed.len() >= it.masters => {
            Place::Here { moves: it.number }
        }
        Some(it) if it.to == own => Place::Due { from },
        Some(it) if it.closed.contains(&server_id) => Place::Left { to: it.to },
        Some(&Handoff { number, to, .. }) => Place::Leaving { number, to },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(marks: &[Origin]) -> History {
        let mut history = History::new();
        let origin = history.origins.intern(Origin {
            server_id: 1,
            epoch: 1,
            incarnation: 1,
        });
        let dots = (1..).map(|sequence| Dot { origin, sequence });
        history.ends.extend(marks.iter().copied().zip(dots));
        history
    }

    #[test]
    fn no_prefix_of_the_marks_lets_two_shards_serve_whatever_their_maps_say() {
        let marks = Marks::of("cluster");
        let log = [marks.leave(1, 7, 2), marks.closed(1, 1), marks.closed(1, 2)];
        let entries = [None, Some(7)].map(|to| Partition::new(3, 0, to));
        for length in 0..=log.len() {
            let handoff = marks.last_handoff(&history(&log[..length]));
            for entry in &entries {
                let serves = |shard, id| place_of(entry, handoff.as_ref(), shard, id).is_served();
                assert_eq!(serves(3, 1), length == 0);
                assert_eq!(serves(3, 2), length == 0);
                assert_eq!(serves(7, 9), length == log.len());
            }
        }
    }

    #[test]
    fn marks_of_completed_moves_and_of_other_clusters_are_ignored() {
        let (marks, others) = (Marks::of("cluster"), Marks::of("other"));
        let log = [
            marks.leave(1, 7, 1),
            marks.closed(1, 1),
            others.leave(5, 7, 1),
        ];
        let handoff = marks.last_handoff(&history(&log));
        let entry = Partition::new(3, 2, None);
        let place = place_of(&entry, handoff.as_ref(), 3, 1);
        assert_eq!(place, Place::Here { moves: 2 });
        assert_eq!(marks.former_masters(&history(&log)), BTreeSet::from([1]));
    }
}

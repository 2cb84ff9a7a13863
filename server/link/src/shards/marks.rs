//! The [marks](tandem_store::mark) with which the old shard gives a partition away, and the resulting place.
//!
//! Marks of other clusters, which a restored backup can contain, are ignored.

use crate::reservations::Frontier;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use tandem_merge::{Dot, History};
use tandem_proto::shards::Partition;
use tandem_proto::{ServerId, ShardId};
use tandem_store::Place;
use tandem_store::mark::{Mark, MoveMark, MoveStep};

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
    pub(super) to: ShardId,
    /// Number of masters in the old shard.
    masters: usize,
    /// Server ids of those that have written their last record.
    closed: BTreeSet<ServerId>,
    /// The records of all marks.
    pub(super) records: Frontier,
}

impl Handoff {
    /// Collects the marks of the latest move, which come first.
    fn latest(marks: impl Iterator<Item = (MoveMark, Dot)>, history: &History) -> Option<Self> {
        let mut marks = marks.peekable();
        let number = marks.peek()?.0.number;
        let mut handoff = Self {
            number,
            ..Self::default()
        };
        for (mark, record) in marks.take_while(|(mark, _)| mark.number == number) {
            handoff.add(mark.step);
            let writer = history.origins.origin(record.origin)?;
            handoff
                .records
                .join(&Frontier::up_to(writer, record.sequence));
        }
        Some(handoff)
    }

    fn add(&mut self, step: MoveStep) {
        match step {
            // Only a shard with one master writes it.
            MoveStep::Intent { to } => {
                self.to = to;
                self.masters = 1;
            }
            MoveStep::Leave { to, masters } => {
                self.to = to;
                self.masters = masters.get() as usize;
            }
            MoveStep::Closed { server_id } => {
                self.closed.insert(server_id);
            }
        }
    }

    /// Whether every master of the old shard has written its last record.
    fn is_complete(&self) -> bool {
        self.closed.len() >= self.masters
    }
}

impl Marks {
    /// Returns the marks of the cluster with this id.
    pub fn of(id: &str) -> Self {
        let digest = Sha256::digest(id);
        let cluster = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
        Self { cluster }
    }

    /// Returns the mark with which a quorum announces a move.
    pub fn intent(self, number: u32, to: ShardId) -> Mark {
        self.mark(number, MoveStep::Intent { to })
    }

    /// Returns the mark that stops the writes of a shard with this number of masters.
    pub fn leave(self, number: u32, to: ShardId, masters: NonZeroU32) -> Mark {
        self.mark(number, MoveStep::Leave { to, masters })
    }

    /// Returns the mark with which a master ends its writes.
    pub fn closed(self, number: u32, server_id: ServerId) -> Mark {
        self.mark(number, MoveStep::Closed { server_id })
    }

    fn mark(self, number: u32, step: MoveStep) -> Mark {
        Mark::Move(MoveMark {
            cluster: self.cluster,
            number,
            step,
        })
    }

    /// Returns the last move in a history that has got as far as `Leave`.
    pub(super) fn last_handoff(self, history: &History) -> Option<Handoff> {
        Handoff::latest(MoveMark::switches_in(history, self.cluster), history)
    }

    /// Whether a history ends with a move from the shard `own` for which every master has written its last record.
    pub(super) fn has_left(self, history: &History, own: ShardId) -> bool {
        self.last_handoff(history)
            .is_some_and(|it| it.to != own && it.is_complete())
    }

    fn last_intent(self, history: &History) -> Option<Handoff> {
        Handoff::latest(MoveMark::intents_in(history, self.cluster), history)
    }

    /// Whether the last `Leave` in a history is that of this move.
    pub(super) fn has_leave(self, number: u32, history: &History) -> bool {
        self.last_handoff(history)
            .is_some_and(|it| it.number == number)
    }

    /// Whether the last `Intent` in a history is that of this move.
    pub(super) fn has_intent(self, number: u32, history: &History) -> bool {
        self.last_intent(history)
            .is_some_and(|it| it.number == number)
    }

    /// Returns the last move in a history of the shard `own`, taking an `Intent` for `Leave`.
    ///
    /// The new shard receives the `Intent` with the log, and ignores it, because the old shard may still be serving.
    pub(super) fn last_intended(self, history: &History, own: ShardId) -> Option<Handoff> {
        let intent = self.last_intent(history).filter(|it| it.to != own);
        let Some(handoff) = self.last_handoff(history) else {
            return intent;
        };
        match intent {
            Some(intent) if intent.number > handoff.number => Some(intent),
            _ => Some(handoff),
        }
    }

    /// Returns the server ids of the masters that a partition has left. No record of their origins can follow.
    pub fn former_masters(self, history: &History) -> BTreeSet<ServerId> {
        let mut former = BTreeSet::new();
        for (mark, _) in MoveMark::switches_in(history, self.cluster) {
            if let MoveStep::Closed { server_id } = mark.step {
                former.insert(server_id);
            }
        }
        former
    }
}

/// Returns the state of a partition on an instance of the shard `own`. Marks that are newer than the map take
/// precedence.
pub fn place_of(
    entry: &Partition,
    handoff: Option<&Handoff>,
    own: ShardId,
    server_id: ServerId,
) -> Place {
    let from = entry.shard;
    match handoff.filter(|it| it.number > entry.moves) {
        None if from == own => Place::Here { moves: entry.moves },
        None if entry.to == Some(own) => Place::Arriving { from },
        None => Place::Absent { owner: from },
        Some(it) if it.to == own && it.is_complete() => Place::Here { moves: it.number },
        Some(it) if it.to == own => Place::Due { from },
        Some(it) if it.closed.contains(&server_id) => Place::Left { to: it.to },
        Some(&Handoff { number, to, .. }) => Place::Leaving { number, to },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tandem_merge::Origin;
    use tandem_proto::{Epoch, StoredDatabase};
    use tandem_store::disk::RealDisk;
    use tandem_store::tree::Engine;
    use tandem_store::{Options, Store};

    const ONE: NonZeroU32 = NonZeroU32::MIN;
    const TWO: NonZeroU32 = NonZeroU32::new(2).unwrap();

    /// Returns the history of a database to which these marks were appended.
    fn history(marks: &[Mark]) -> History {
        let directory = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk);
        let engine = Engine::new(8 << 20, 64);
        let options = Options::default();
        let store = Store::open(directory.path(), 1, disk, engine, options, |_, _| {}).unwrap();
        store.begin_origin(Origin {
            server_id: ServerId(1),
            epoch: Epoch(1),
            incarnation: 1,
        });
        let database = store.open_stored(StoredDatabase(0)).unwrap();
        for mark in marks {
            database.append_mark(1, *mark).unwrap();
        }
        database.commit().history.clone()
    }

    #[test]
    fn the_hash_of_a_cluster_id_never_changes() {
        assert_eq!(Marks::of("cluster").cluster, 0x164c_f1ca);
    }

    #[test]
    fn an_intent_stands_for_leave_only_in_the_old_shard_and_until_leave_follows() {
        let marks = Marks::of("cluster");
        let log = [
            marks.intent(1, ShardId(7)),
            marks.leave(1, ShardId(7), ONE),
            marks.closed(1, ServerId(1)),
        ];
        let entry = Partition::new(ShardId(3), 0, Some(ShardId(7)));
        let place = |history: &History, shard: ShardId| {
            let handoff = marks.last_intended(history, shard);
            place_of(&entry, handoff.as_ref(), shard, ServerId(1))
        };
        let intended = history(&log[..1]);
        assert!(marks.has_intent(1, &intended));
        assert!(!marks.has_leave(1, &intended));
        assert_eq!(
            place(&intended, ShardId(3)),
            Place::Leaving {
                number: 1,
                to: ShardId(7)
            }
        );
        assert_eq!(
            place(&intended, ShardId(7)),
            Place::Arriving { from: ShardId(3) }
        );
        assert_eq!(
            place(&history(&log), ShardId(3)),
            Place::Left { to: ShardId(7) }
        );
    }

    #[test]
    fn no_prefix_of_the_marks_lets_two_shards_serve_whatever_their_maps_say() {
        let marks = Marks::of("cluster");
        let log = [
            marks.leave(1, ShardId(7), TWO),
            marks.closed(1, ServerId(1)),
            marks.closed(1, ServerId(2)),
        ];
        let entries = [None, Some(ShardId(7))].map(|to| Partition::new(ShardId(3), 0, to));
        for length in 0..=log.len() {
            let handoff = marks.last_handoff(&history(&log[..length]));
            for entry in &entries {
                let serves =
                    |shard, id| place_of(entry, handoff.as_ref(), shard, ServerId(id)).is_served();
                assert_eq!(serves(ShardId(3), 1), length == 0);
                assert_eq!(serves(ShardId(3), 2), length == 0);
                assert_eq!(serves(ShardId(7), 9), length == log.len());
            }
        }
    }

    #[test]
    fn marks_of_completed_moves_and_of_other_clusters_are_ignored() {
        let marks = Marks::of("cluster");
        let others = Marks::of("other");
        let log = [
            marks.leave(1, ShardId(7), ONE),
            marks.closed(1, ServerId(1)),
            others.leave(5, ShardId(7), ONE),
        ];
        let handoff = marks.last_handoff(&history(&log));
        let entry = Partition::new(ShardId(3), 2, None);
        let place = place_of(&entry, handoff.as_ref(), ShardId(3), ServerId(1));
        assert_eq!(place, Place::Here { moves: 2 });
        assert_eq!(
            marks.former_masters(&history(&log)),
            BTreeSet::from([ServerId(1)])
        );
    }
}

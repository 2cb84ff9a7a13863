//! Sends frontiers as changes. A frontier lists every origin that its database has had, and only the newest ones move.

use super::{Frontier, Owner, Reservations};
use std::collections::BTreeMap;
use tandem_proto::{ServerId, StoredDatabase};

impl Frontier {
    /// Returns the rows that differ from `before`. A row that it no longer has is 0.
    #[must_use]
    pub(crate) fn changes_since(&self, before: &Self) -> Self {
        let changed = self.rows().filter(|(it, high)| before.high(it) != *high);
        let dropped = before.rows().filter(|(it, _)| !self.knows(it));
        Self(changed.chain(dropped.map(|(it, _)| (it, 0))).collect())
    }

    /// Applies the result of [`changes_since`](Self::changes_since). That may also list unchanged rows.
    pub(crate) fn apply(&mut self, changes: &Self) {
        for (origin, high) in changes.rows() {
            if high == 0 {
                self.0.remove(&origin);
            } else {
                self.0.insert(origin, high);
            }
        }
    }
}

/// The receiver or the removed group that a frontier describes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Reserved(Owner),
    Removed(ServerId),
}

/// The reservations that a link has carried last. Both of its ends have a copy.
#[derive(Debug)]
pub struct Announcements {
    /// The source's data at the handshake, which precedes the first frontier of each subject. `None` if the other side
    /// runs release 0.3.0, and needs whole frontiers.
    start: Option<BTreeMap<StoredDatabase, Frontier>>,
    last: BTreeMap<(Subject, StoredDatabase), Frontier>,
}

impl Announcements {
    pub(crate) fn new(start: Option<BTreeMap<StoredDatabase, Frontier>>) -> Self {
        let last = BTreeMap::new();
        Self { start, last }
    }

    /// Replaces each frontier by its changes, before it is sent.
    pub(crate) fn abridge(&mut self, all: &mut Reservations) {
        self.convert(all, |before, frontier| {
            let changes = frontier.changes_since(&before);
            std::mem::replace(frontier, changes)
        });
    }

    /// Replaces the changes that have arrived by whole frontiers.
    pub(crate) fn restore(&mut self, all: &mut Reservations) {
        self.convert(all, |mut whole, frontier| {
            whole.apply(frontier);
            frontier.clone_from(&whole);
            whole
        });
    }

    /// Passes each frontier to `convert` with its predecessor, and remembers the whole one that this returns.
    fn convert(
        &mut self,
        all: &mut Reservations,
        convert: impl Fn(Frontier, &mut Frontier) -> Frontier,
    ) {
        let Some(start) = &self.start else { return };
        let mut before = std::mem::take(&mut self.last);
        let reserved = all.by_owner.iter_mut();
        let reserved =
            reserved.map(|(it, one)| (Subject::Reserved(it.clone()), &mut one.frontiers));
        let removed = all.removed.iter_mut();
        let removed = removed.map(|(it, frontiers)| (Subject::Removed(*it), frontiers));
        for (subject, frontiers) in reserved.chain(removed) {
            for (database, frontier) in frontiers {
                let key = (subject.clone(), *database);
                let before = before.remove(&key).or_else(|| start.get(database).cloned());
                self.last
                    .insert(key, convert(before.unwrap_or_default(), frontier));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_merge::Origin;
    use tandem_proto::Epoch;

    /// Returns 500 origins that have ended, and some of five others.
    fn frontier(random: &mut fastrand::Rng) -> Frontier {
        let row = |incarnation| {
            let origin = Origin {
                server_id: ServerId(1),
                epoch: Epoch(1),
                incarnation,
            };
            (
                origin,
                if incarnation < 500 {
                    7
                } else {
                    random.u64(0..3)
                },
            )
        };
        Frontier((0..505).map(row).filter(|(_, high)| *high > 0).collect())
    }

    #[test]
    fn reservations_arrive_whole_without_the_origins_that_have_ended() {
        let mut random = fastrand::Rng::with_seed(1);
        let start = BTreeMap::from([(StoredDatabase(0), frontier(&mut random))]);
        let [mut source, mut replica] = [(); 2].map(|()| Announcements::new(Some(start.clone())));
        for round in 0..100 {
            let mut all = Reservations::default();
            for server_id in (1..4).map(ServerId) {
                let frontiers = BTreeMap::from([(StoredDatabase(0), frontier(&mut random))]);
                match random.u8(0..3) {
                    0 => {}
                    1 => drop(all.removed.insert(server_id, frontiers)),
                    _ => {
                        all.by_owner
                            .entry(Owner::Member(server_id))
                            .or_default()
                            .frontiers = frontiers;
                    }
                }
            }
            let (mut sent, mut bytes) = (all.clone(), Vec::new());
            source.abridge(&mut sent);
            sent.encode(&mut bytes);
            assert!(bytes.len() < 300, "{} bytes in round {round}", bytes.len());
            replica.restore(&mut sent);
            assert_eq!(sent, all, "round {round}");
        }
    }
}

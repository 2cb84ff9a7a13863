//! Detects two data sets that use the same server ids for different groups. They must not be merged, because a group
//! closes earlier origins with its server id, and other groups wait for its newest origin (rules 10 and 11).

use crate::message::{Refusal, RefuseCode};
use tandem_merge::{History, Origins, VersionVector};
use tandem_proto::ServerId;

/// Comparison of the version vectors of two masters, over all databases.
///
/// Masters that were linked before know each other's origins. If they have none in common, and each holds origins with
/// the other's server id that the other does not know, the ids belong to different groups. One side alone proves
/// nothing: a master that replaces a lost one does not know the origins of its predecessor.
#[derive(Debug, Clone)]
pub struct Overlap {
    source_id: ServerId,
    receiver_id: ServerId,
    /// Whether the sides have an origin in common.
    has_common_origin: bool,
    /// Whether the receiver holds an origin with the source's id that the source does not know.
    at_receiver: bool,
    /// Whether the source holds an origin with the receiver's id that the receiver does not know.
    at_source: bool,
}

impl Overlap {
    /// Starts a comparison of a source and a receiver with these server ids.
    pub fn new(source_id: ServerId, receiver_id: ServerId) -> Self {
        Self {
            source_id,
            receiver_id,
            has_common_origin: false,
            at_receiver: false,
            at_source: false,
        }
    }

    /// Adds the version vectors of one database.
    pub fn add(&mut self, source: &History, origins: &Origins, vv: &VersionVector) {
        for (index, _) in vv.rows() {
            let Some(origin) = origins.origin(index) else {
                continue;
            };
            let here = source.origins.get(&origin);
            if here.is_some_and(|index| source.vv.high(index) > 0) {
                self.has_common_origin = true;
            } else {
                self.at_receiver |= origin.server_id == self.source_id;
            }
        }
        for (index, _) in source.vv.rows() {
            let origin = source.origins.origin(index);
            let there = origin.and_then(|origin| origins.get(&origin));
            let is_unknown = there.is_none_or(|index| vv.high(index) == 0);
            let is_theirs = origin.is_some_and(|origin| origin.server_id == self.receiver_id);
            self.at_source |= is_unknown && is_theirs;
        }
    }

    /// Returns a refusal if the server ids overlap.
    pub fn refusal(&self) -> Option<Refusal> {
        (self.at_receiver && self.at_source && !self.has_common_origin).then(|| {
            let text = format!(
                "both data sets have masters with the server ids {} and {}, and they were never linked: \
                 give each of the two masters a number that neither data set has used (`CONFIG SET \
                 server-id N`), or start one of them with an empty data directory",
                self.source_id, self.receiver_id
            );
            Refusal::new(RefuseCode::ServerId, text)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_merge::Origin;
    use tandem_proto::Epoch;

    /// Server id and incarnation of each origin in a data set.
    type Writers = &'static [(u32, u64)];

    fn held(writers: &[(u32, u64)]) -> History {
        let mut history = History::new();
        for (server_id, incarnation) in writers {
            let index = history.origins.intern(Origin {
                server_id: ServerId(*server_id),
                epoch: Epoch(1),
                incarnation: *incarnation,
            });
            history.vv.raise(index, 3);
        }
        history
    }

    /// Compares a source with server id 1 and a receiver with server id 2.
    fn is_refused(source: Writers, receiver: Writers) -> bool {
        let (source, receiver) = (held(source), held(receiver));
        let mut overlap = Overlap::new(ServerId(1), ServerId(2));
        overlap.add(&source, &receiver.origins, &receiver.vv);
        overlap.refusal().is_some()
    }

    #[test]
    fn only_unrelated_data_sets_with_the_same_ids_are_refused() {
        let cases: [(&str, Writers, Writers, bool); 7] = [
            ("two fresh masters", &[], &[], false),
            ("each has written", &[(1, 10)], &[(2, 20)], false),
            ("two pairs", &[(1, 10), (2, 20)], &[(1, 11), (2, 21)], true),
            (
                "an old member",
                &[(1, 10), (2, 20)],
                &[(1, 10), (2, 21)],
                false,
            ),
            ("an empty one", &[(1, 10), (2, 20)], &[], false),
            ("a new one", &[(1, 10), (2, 20)], &[(2, 21)], false),
            ("a pair's rest", &[(1, 10)], &[(1, 11), (2, 21)], false),
        ];
        for (what, source, receiver, refused) in cases {
            assert_eq!(is_refused(source, receiver), refused, "{what}");
        }
    }

    #[test]
    fn an_announced_origin_without_records_is_ignored() {
        let mut source = held(&[(1, 10)]);
        source.origins.intern(Origin {
            server_id: ServerId(2),
            epoch: Epoch(1),
            incarnation: 20,
        });
        let receiver = held(&[(1, 11), (2, 21)]);
        let mut overlap = Overlap::new(ServerId(1), ServerId(2));
        overlap.add(&source, &receiver.origins, &receiver.vv);
        assert_eq!(overlap.refusal(), None);
    }
}

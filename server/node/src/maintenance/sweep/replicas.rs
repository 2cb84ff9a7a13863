//! Keeps an expired key while an Async replica may have it with an earlier TTL. After a failover, a client could renew
//! the key there, and the removal would undo that when this instance returns.

use std::collections::{BTreeMap, BTreeSet};
use tandem_merge::{Dot, Object, VersionVector};
use tandem_proto::InstanceId;
use tandem_replication::Links;
use tandem_store::Database;

/// The bounds of the records that one replica has.
#[derive(Debug)]
struct Bounds {
    acknowledged: VersionVector,
    /// The local records when its link was found closed; `None` while it can receive more.
    at_most: Option<VersionVector>,
}

impl Bounds {
    /// Whether the replica may have the record that created a key, but not the one that set its TTL.
    fn may_split(&self, creation: Dot, ttl: Dot) -> bool {
        let may_have_key = self.at_most.as_ref().is_none_or(|it| it.covers(creation));
        may_have_key && ttl != creation && !self.acknowledged.covers(ttl)
    }
}

/// The records that the replicas have of one database. This knowledge outlasts their links.
#[derive(Debug, Default)]
pub(super) struct ReplicaRecords(BTreeMap<InstanceId, Bounds>);

impl ReplicaRecords {
    /// Reads the acknowledgements of the replicas that could be promoted, and forgets all others.
    pub(super) fn update(
        &mut self,
        links: &Links,
        database: &Database,
        replicas: &BTreeSet<InstanceId>,
    ) {
        self.0.retain(|id, _| replicas.contains(id));
        for id in replicas {
            if let Some(acknowledged) = links.acknowledged_by(id, database) {
                let bounds = Bounds {
                    acknowledged,
                    at_most: None,
                };
                self.0.insert(id.clone(), bounds);
            } else if let Some(bounds) = self.0.get_mut(id) {
                let local = || database.commit().history.vv.clone();
                bounds.at_most.get_or_insert_with(local);
            }
        }
    }

    /// Whether a replica may have this key without its last TTL.
    pub(super) fn may_miss_ttl(&self, object: &Object) -> bool {
        self.0.values().any(|bounds| {
            let is_split = |ttl| object.creations().any(|it| bounds.may_split(it, ttl));
            object.ttl_dots().any(is_split)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_merge::OriginIndex;

    #[test]
    fn a_replica_holds_only_keys_that_it_may_know_with_another_ttl() {
        let origin = OriginIndex(0);
        let up_to = |sequence| {
            let mut vector = VersionVector::new();
            vector.raise(origin, sequence);
            vector
        };
        let dot = |sequence| Dot { origin, sequence };
        let mut bounds = Bounds {
            acknowledged: up_to(10),
            at_most: None,
        };
        assert!(bounds.may_split(dot(20), dot(21)), "it lags");

        bounds.at_most = Some(up_to(15));
        assert!(bounds.may_split(dot(5), dot(21)));
        assert!(!bounds.may_split(dot(5), dot(9)), "it has the TTL");
        assert!(!bounds.may_split(dot(11), dot(11)), "one record has both");
        assert!(!bounds.may_split(dot(20), dot(21)), "it lacks the key");
    }
}

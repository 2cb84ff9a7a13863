//! The masters that could write to a sharded cluster while a part of its log was archived.
//!
//! A moment is complete once each partition was read, after that moment, from the shard that served it. That shard had
//! all records of the partition's earlier shards, and a later shard writes only after the next move. So only its own
//! masters can have further writes from before the moment.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tandem_merge::Stamp;
use tandem_merge::stamp::ms_of;
use tandem_proto::ServerId;

/// The masters of all shards that have served a partition since an archiver connected. Chunks store the JSON form.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Masters {
    /// Time up to which the archive was complete before. Other shards may have served until then.
    after_ms: u64,
    server_ids: BTreeSet<ServerId>,
}

impl Masters {
    pub(super) fn after(after_ms: u64) -> Self {
        Self {
            after_ms,
            server_ids: BTreeSet::new(),
        }
    }

    /// Adds the masters of a batch. Returns `None` if they are unknown, which includes the server id 0.
    pub(super) fn with(mut self, server_ids: Option<BTreeSet<ServerId>>) -> Option<Self> {
        self.server_ids.extend(server_ids?);
        (!self.server_ids.contains(&ServerId::NONE)).then_some(self)
    }

    /// Whether a master is known to have served no partition at a moment that the chunk completes.
    pub(super) fn excludes(&self, server_id: ServerId, moment: Stamp) -> bool {
        ms_of(moment) > self.after_ms && !self.server_ids.contains(&server_id)
    }
}

#[cfg(test)]
mod tests {
    use tandem_merge::stamp::stamp_of_ms;

    use super::*;

    #[test]
    fn only_a_master_that_no_batch_has_named_is_excluded() {
        let masters = Masters::after(10)
            .with(Some([1, 2].map(ServerId).into()))
            .unwrap();
        let masters = masters.with(Some([3].map(ServerId).into())).unwrap();
        let excluded = [1, 2, 3, 4].map(|id| masters.excludes(ServerId(id), stamp_of_ms(11)));
        assert_eq!(excluded, [false, false, false, true]);
        assert!(!masters.excludes(ServerId(4), stamp_of_ms(10)));
    }

    #[test]
    fn one_unknown_master_makes_all_unknown() {
        assert_eq!(Masters::after(10).with(None), None);
        assert_eq!(
            Masters::after(10).with(Some([0, 1].map(ServerId).into())),
            None
        );
    }
}

//! Chooses the origins that a status summarises in one row, so that it does not grow with every restart. The choice
//! depends only on the records held, so instances with the same records agree on it.

use super::History;
use crate::origin::OriginIndex;
use std::collections::BTreeMap;
use tandem_proto::ServerId;

/// Minimum number of closed origins of a group that stay listed, and the number that are folded at a time. An instance
/// that lags by a few origins therefore usually has the same summary.
const STEP: usize = 16;

impl History {
    /// Returns the old closed origins of each group that has many. They have no holes, and the context of a listed
    /// origin covers them: an instance that holds the listed origins holds these, too.
    pub fn folded_origins(&self) -> Vec<Vec<OriginIndex>> {
        let mut groups: BTreeMap<ServerId, Vec<_>> = BTreeMap::new();
        for ((index, origin), last) in self.origins.iter().zip(&self.last) {
            if last.is_closed && self.vv.high(index) > 0 {
                let closed = groups.entry(origin.server_id).or_default();
                closed.push(((origin.epoch, last.stamp, origin), index));
            }
        }
        let folded = groups.into_values().map(|mut closed| {
            closed.sort_unstable();
            let (old, listed) = closed.split_at(closed.len().saturating_sub(STEP) / STEP * STEP);
            let is_implied = |index: &OriginIndex| {
                let row = self.vv.row(*index);
                let mut contexts = listed.iter().filter_map(|one| self.last_context(one.1));
                row.holes.is_empty() && contexts.any(|context| context.row(*index) == row)
            };
            old.iter().map(|one| one.1).filter(is_implied).collect()
        });
        folded
            .filter(|indexes: &Vec<_>| !indexes.is_empty())
            .collect()
    }
}

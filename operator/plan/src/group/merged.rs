//! Determines the former primaries whose last writes have been merged into the current one.

use std::collections::BTreeMap;

use tandem_api::InstanceName;
use tandem_proto::status::InstanceStatus;
use tandem_proto::{Epoch, InstanceId, ServerId};

use super::decision::{Clock, Decision, Group};
use crate::claim::Claim;
use crate::observed::Observed;
use crate::state::State;

/// Decides for a leaving group whose primary the hub has demoted for good. No instance is promoted, but the others
/// still have to hand over the writes that only they have.
pub(crate) fn decide_demoted(
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Decision {
    let mut decision = Decision::in_state(State::Serving {
        primary: claim.instance.clone(),
        epoch: claim.epoch,
    });
    let others = group
        .instances
        .iter()
        .filter(|name| **name != claim.instance);
    decision.followers = others.cloned().collect();
    decision.merged = merged_followers(group, &decision, observed, clock);
    decision
}

/// Returns the followers whose writes from earlier epochs have all reached the primary, with the ids of their data
/// directories.
pub(super) fn merged_followers(
    group: Group<'_>,
    decision: &Decision,
    observed: &Observed,
    clock: Clock<'_>,
) -> BTreeMap<InstanceName, InstanceId> {
    let state = &decision.state;
    let primary = state
        .serving()
        .and_then(|name| observed.fresh_status(name, clock.timing));
    let (Some(primary), Some(epoch)) = (primary, state.epoch()) else {
        return BTreeMap::new();
    };
    let heard =
        |name: &InstanceName| Some((name.clone(), observed.fresh_status(name, clock.timing)?));
    decision
        .followers
        .iter()
        .filter_map(heard)
        .filter(|(_, status)| has_merged(primary, status, group.server_id, epoch))
        .map(|(name, status)| (name, status.instance_id.clone()))
        .collect()
}

/// Whether the primary of `epoch` has all records that `other` holds from earlier epochs of their group.
pub(crate) fn has_merged(
    primary: &InstanceStatus,
    other: &InstanceStatus,
    server_id: ServerId,
    epoch: Epoch,
) -> bool {
    // Those origins no longer write, so answers of different ages are comparable.
    let rows = other.rows_to_compare(primary);
    rows.filter(|(row, _)| row.server_id == server_id && row.epoch < epoch)
        .all(|(row, held)| {
            row.high == 0 || held.is_some_and(|held| held.high >= row.high && held.holes.is_empty())
        })
}

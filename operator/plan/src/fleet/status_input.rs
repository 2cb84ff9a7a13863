//! The inputs of status and conditions.

use std::collections::BTreeMap;

use tandem_api::{InstanceName, ServiceName};
use tandem_proto::status::{InstanceStatus, LinkState};

use super::rollout::Rollout;
use super::specification::Fleet;
use super::state::GroupState;
use super::steps::GroupSteps;
use crate::election::records_from;
use crate::observed::Observed;

/// The observations of one reconcile, and the decisions made from them.
pub(super) struct StatusInput<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) groups: &'a [GroupState<'a>],
    pub(super) steps: &'a [GroupSteps],
    pub(super) services: &'a BTreeMap<ServiceName, Vec<InstanceName>>,
    pub(super) rollout: &'a Rollout,
    pub(super) observed: &'a Observed,
    pub(super) now_ms: u64,
}

impl StatusInput<'_> {
    /// Returns the number of records that an instance lacks while one of its links is down or stuck. It cannot know that itself.
    pub(super) fn backlog(&self, status: &InstanceStatus) -> u64 {
        if status.links.iter().all(|link| {
            link.state == LinkState::Streaming
                && link.lag_ms < self.fleet.timing.idle_link_lost_ms()
        }) {
            return 0;
        }
        let all = self
            .observed
            .instances
            .values()
            .filter_map(|seen| seen.fresh_status(&self.fleet.timing));
        let lacks = |id| {
            let most = all.clone().map(|other| records_from(other, id)).max();
            most.unwrap_or(0).saturating_sub(records_from(status, id))
        };
        self.groups
            .iter()
            .map(|group| lacks(group.spec.server_id))
            .sum()
    }
}

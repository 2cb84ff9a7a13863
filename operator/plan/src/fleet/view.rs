//! The inputs of status and conditions.

use std::collections::BTreeMap;

use tandem_api::{InstanceName, ServiceName};
use tandem_proto::status::{InstanceStatus, LinkState};

use super::roll::Roll;
use super::specification::Fleet;
use super::state::GroupState;
use super::steps::GroupSteps;
use crate::election::held;
use crate::observed::Observed;

/// The observations of one reconcile, and the decisions made from them.
pub(super) struct View<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) groups: &'a [GroupState<'a>],
    pub(super) steps: &'a [GroupSteps],
    pub(super) services: &'a BTreeMap<ServiceName, Vec<InstanceName>>,
    pub(super) roll: &'a Roll,
    pub(super) observed: &'a Observed,
    pub(super) now_ms: u64,
}

impl View<'_> {
    /// Returns the number of records that an instance lacks while one of its links is down. It cannot know that itself.
    pub(super) fn backlog(&self, status: &InstanceStatus) -> u64 {
        if status
            .links
            .iter()
            .all(|link| link.state == LinkState::Streaming)
        {
            return 0;
        }
        let all = self
            .observed
            .instances
            .values()
            .filter_map(|seen| seen.heard(&self.fleet.timing));
        let lacks = |id| {
            let most = all.clone().map(|other| held(other, id).0).max();
            most.unwrap_or(0).saturating_sub(held(status, id).0)
        };
        self.groups
            .iter()
            .map(|group| lacks(group.spec.server_id))
            .sum()
    }
}

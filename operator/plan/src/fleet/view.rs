//! The inputs of status and conditions.

use std::collections::BTreeMap;

use tandem_api::{InstanceName, ServiceName};

use super::roll::Roll;
use super::specification::Fleet;
use super::state::GroupState;
use super::steps::GroupSteps;
use crate::observed::Observed;

/// One look at a resource, and what was planned from it.
pub(super) struct View<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) groups: &'a [GroupState<'a>],
    pub(super) steps: &'a [GroupSteps],
    pub(super) services: &'a BTreeMap<ServiceName, Vec<InstanceName>>,
    pub(super) roll: &'a Roll,
    pub(super) observed: &'a Observed,
    pub(super) now_ms: u64,
}

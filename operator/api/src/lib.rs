//! The custom resources, as types: what a user writes and what status says back.
//!
//! Used by the operator, by the local runtime and by the end-to-end stories; knows no client and no
//! clock. The generated schemas live in `crds/` and a test fails when they drift.

pub mod condition;
pub mod crds;
pub mod double_master;
pub mod duplication;
pub mod hub_cluster;
pub mod instances;
pub mod labels;
pub mod names;
pub mod object;

pub use condition::{Condition, ConditionStatus};
pub use double_master::{DoubleMaster, DoubleMasterSpec, DoubleMasterStatus};
pub use duplication::Duplication;
pub use hub_cluster::{HubCluster, HubClusterSpec, HubClusterStatus};
pub use instances::FleetStatus;
pub use names::{GroupName, InstanceName, NameError, ResourceName, ServiceName};
pub use object::{Object, Status};

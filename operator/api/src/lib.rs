//! The types of the custom resources: their specifications and their status.
//!
//! The operator, the local runtime and the end-to-end tests use them. This crate has no Kubernetes client and reads no
//! clock. The CRDs in `crds/` are generated from these types, and a test checks that they are current.

pub mod condition;
pub mod crds;
pub mod double_master;
pub mod duplication;
pub mod hub_cluster;
pub mod instances;
pub mod labels;
pub mod names;
pub mod object;
pub mod sharded_cluster;
pub mod single_master;
mod spec;

pub use condition::{Condition, ConditionStatus};
pub use double_master::{DoubleMaster, DoubleMasterSpec, DoubleMasterStatus};
pub use duplication::Duplication;
pub use hub_cluster::{HubCluster, HubClusterSpec};
pub use instances::FleetStatus;
pub use names::{GroupName, InstanceName, NameError, ResourceName, ServiceName};
pub use object::Object;
pub use sharded_cluster::ShardedCluster;
pub use single_master::{SingleMaster, SingleMasterSpec};

//! A Kubernetes cluster for stories, with fault injection and waits with deadlines.
//!
//! ```text
//! program   runs the programs of `e2e/cluster`, with a deadline
//! access    the one cluster of this test program: its client and its image
//! manifest  applies YAML
//! dump      diagnostics of a failed story: pods, events, tails of logs
//! stage     one story's turn on the cluster, with a namespace of its own
//! faults    fault injection; healed when the stage is dropped
//! drain     cordons, drains and uncordons nodes
//! operator  two operators from the chart, in the story's namespace
//! deployed  a resource of any kind: its status, its pods and Services, and the check at the end
//! single    a `SingleMaster`
//! pair      a `DoubleMaster`: its writer, and how it heals after a failover
//! hub       a `HubCluster`: clients of its members, and how long a write takes from one to another
//! encryption clients that speak TLS
//! wire      the packets between nodes, searched for texts
//! plugin    `kubectl tandem` as a user runs it
//! clients   writers to each service, and the outages that they see
//! ```
//!
//! Without `TANDEM_CLUSTER=1`, a story fails before it sends any request, whatever `KUBECONFIG` says.

mod access;
pub mod clients;
pub mod deployed;
mod drain;
mod dump;
pub mod encryption;
mod faults;
pub mod hub;
mod manifest;
pub mod operator;
pub mod pair;
mod plugin;
mod program;
pub mod single;
mod stage;
mod timeout_factor;
pub mod wire;

pub use access::Cluster;
pub use clients::{Acknowledged, Clients};
pub use deployed::Deployed;
pub use hub::Hub;
pub use operator::Operator;
pub use pair::Pair;
pub use single::Single;
pub use stage::{Stage, pod_address};
pub use timeout_factor::timeout_factor;

pub use crate::wait::wait_until;

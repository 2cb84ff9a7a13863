//! Plans the duplications of one resource: its `Duplication` objects and its external members.
//!
//! ```text
//! objects, members, Secrets ── wanted ──┐
//!                                       ├─▶ steps, writer, removal ─▶ status, summary
//!       status of the masters ── gateway ┘
//! ```
//!
//! The servers replicate all definitions, so every command goes to one master, the gateway. This
//! plan is made after that of the groups and has no influence on it.
//!
//! The first shard of a `ShardedCluster` plans for all shards, with one database per partition.

mod declared;
mod gateway;
mod invitation;
mod plan;
mod removal;
mod status;
mod step;
mod summary;
mod wanted;
mod writer;

pub use declared::{Declared, fills};
pub use invitation::{Invitation, SharedKey, check_cluster_name};
pub use plan::{DuplicationPlan, Ingress, Planner};
pub use status::Report;
pub use step::{Command, DuplicationStep, Outcome};
pub use summary::add_summary;
pub(crate) use summary::{WRITER_ELSEWHERE, WRITER_UNREACHABLE};

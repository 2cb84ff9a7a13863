//! Connections to other clusters. `tandem_link::duplication` decides which of them should exist.
//!
//! ```text
//! supervise ─ plan ─▶ connect: dial or listen, TLS ─┬─▶ control: summaries and positions, one per cluster
//!     │                                             └─▶ data ─ tunnel: one per database and direction
//!     ├─▶ shards ─ relay: the catalog and reports, one per other shard; data uses the relay for their partitions
//!     └─▶ group: the report of the local group
//! ```
//!
//! One side opens all connections, so the other needs no route to it. The replicas of a quorum `forward` them.

mod connect;
mod control;
mod data;
mod facts;
mod forward;
mod gateway;
mod group;
mod relay;
mod shards;
mod status;
mod supervise;
mod tls;
mod traffic;
mod tunnel;

pub(crate) use gateway::Gateway;
pub(crate) use shards::serve_gateway;
pub(crate) use supervise::start;

//! Connections to other clusters. `tandem_link::duplication` decides which of them should exist.
//!
//! ```text
//! supervise ─ plan ─▶ connect: dial or listen, TLS ─┬─▶ control: summaries, positions, definitions; one per cluster
//!     │                                             └─▶ data ─ tunnel: one per database and direction
//!     ├─▶ shards ─ relay: the catalog and reports, one per other shard; data uses the relay for their partitions
//!     ├─▶ compare: the records that only this side has, while both sides have data
//!     └─▶ group: the report of the local group
//! ```
//!
//! One side opens all connections, so the other needs no route to it. The replicas of a quorum `forward` them.

mod compare;
mod connect;
mod control;
mod data;
pub mod definitions;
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

pub use gateway::Gateway;
pub use shards::serve_gateway;
pub use supervise::start;

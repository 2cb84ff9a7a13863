//! Clusters that share databases, set up with `DUP`.
//!
//! ```text
//! site        a cluster with a proxy in front of its gateway
//! exchange    commands, copies, merging, renumbering, chains
//! absence     pauses, limits, failovers, keys
//! checks      limits, damage, comparison
//! writer      switchovers
//! returning   initial writers, reconnection without a merge, the port of a standby
//! sharing     users and functions
//! ```

mod absence;
mod checks;
mod exchange;
mod returning;
mod sharing;
pub(crate) mod site;
mod writer;

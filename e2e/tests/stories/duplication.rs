//! Clusters that share databases, set up with `DUP`.
//!
//! ```text
//! site        a cluster with a proxy in front of its gateway
//! exchange    commands, copies, merging, renumbering, chains
//! absence     pauses, limits, failovers, keys
//! checks      limits, damage, comparison
//! writer      switchovers
//! ```

mod absence;
mod checks;
mod exchange;
pub(crate) mod site;
mod writer;

//! Clusters that share databases, set up with `DUP`. The numbers are those of
//! docs/operations/duplication-stories.md.
//!
//! ```text
//! site        a cluster with a proxy in front of its gateway
//! exchange    commands, copies, merging, renumbering, chains: P1, P3, P11, P12, P14 to P16, P18, P28
//! absence     pauses, limits, failovers, keys: P4 to P8, P10, P17, P24, P25
//! checks      limits, damage, comparison: P9, P10, P13, P29
//! writer      switchovers: P19 to P23, P31, P32, P34
//! ```

mod absence;
mod checks;
mod exchange;
pub(crate) mod site;
mod writer;

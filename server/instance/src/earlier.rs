//! Support for earlier releases: their links, their files and their names of metrics.

pub mod files;
pub mod links;
pub mod metrics;
pub mod upgrade;

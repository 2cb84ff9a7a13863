//! Support for earlier releases: their links, their files and their names of metrics.

pub(crate) mod files;
pub(crate) mod links;
pub(crate) mod metrics;
pub(crate) mod upgrade;

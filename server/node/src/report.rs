//! Reports on the state of an instance: `INFO`, `CLUSTER`, `TANDEM STATUS`, metrics and probes.

pub(crate) mod http;
pub mod info;
pub mod status;
pub(crate) mod topology;

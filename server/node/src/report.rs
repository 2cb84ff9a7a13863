//! What an instance reports about itself: `INFO`, `TANDEM STATUS`, metrics and probes.

pub(crate) mod http;
pub mod info;
pub mod status;

//! Finds the other instances, and calls them at their link ports.

pub(crate) mod call_transport;
pub mod search;

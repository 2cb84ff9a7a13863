//! Access to the API server and, through it, to the instances.

pub(crate) mod api;
mod connect;
pub(crate) mod helm;
pub(crate) mod snapshot;
pub(crate) mod tunnel;

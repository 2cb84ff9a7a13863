//! Port assignment, listeners, and the proxies that act as Services.

pub(crate) mod listen;
pub mod ports;
pub(crate) mod proxy;

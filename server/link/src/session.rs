//! One link between a source and a receiver: the handshake, the two halves of the session, and the state that all
//! links of a process share.

pub mod endpoint;
pub mod handshake;
pub mod hearing;
pub mod host;
pub mod paused;
pub mod receiver;
mod replicas;
pub mod reservation_table;
pub mod source;
pub mod state;
pub mod throttle;
pub mod view;
pub mod window;

pub(crate) mod chain;
pub(crate) mod milestone;
pub(crate) mod origins;

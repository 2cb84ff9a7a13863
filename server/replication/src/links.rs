//! The links of an instance, as the rest of the server uses them.

pub mod calls;
pub mod commands;
mod handle;
pub mod heartbeats;
pub(crate) mod peer_commands;
pub mod removal;

pub use handle::Links;

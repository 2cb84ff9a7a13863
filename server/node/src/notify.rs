//! Data that is pushed to clients: messages, keyspace events, invalidations, `MONITOR` lines and the replies of
//! blocking commands.

pub mod blocked;
mod from_links;
mod frontend;
pub mod keyspace_events;
pub mod monitor;
pub mod pubsub;
pub(crate) mod relay;
pub mod tracking;
pub mod unblock;

pub use frontend::Frontend;

//! The state of each link, and the state that all links share.

pub(crate) mod attempts;
pub(crate) mod audit_progress;
pub(crate) mod call_state;
pub(crate) mod client_state;
pub(crate) mod clones;
pub(crate) mod downstream;
pub mod outbox;
pub(crate) mod peer_table;
pub mod refill;
pub(crate) mod repair_state;
pub mod reports;
pub mod reservations;
pub mod scan;
pub(crate) mod seen_messages;
mod shard_member;
pub mod shared;
pub(crate) mod spares;
pub mod upstream;
pub(crate) mod voter_links;

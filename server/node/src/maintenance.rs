//! Background tasks: eviction, checkpoints, purging, expiry, heartbeats, the scrub and checks of the role.

mod cache;
pub(crate) mod evict;
pub mod log_space;
pub(crate) mod refill;
pub(crate) mod role_check;
pub(crate) mod schedule;
pub(crate) mod scrub;
mod sweep;
pub mod upkeep;

pub use sweep::{SweepResult, Sweeper};

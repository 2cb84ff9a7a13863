//! Background tasks: unloading, eviction, checkpoints, compaction, purging, expiry, heartbeats and the scrub.

mod cache;
mod cache_guard;
pub(crate) mod compaction;
mod conflict_values;
mod indexer;
pub mod log_space;
mod manual_compaction;
pub(crate) mod merges;
mod pacing;
pub(crate) mod returning;
pub(crate) mod save_conflicts;
pub(crate) mod schedule;
pub(crate) mod scrub;
pub(crate) mod site_lag;
pub(crate) mod standby;
mod sweep;
pub(crate) mod syncing;
mod throttle;
pub(crate) mod time_index;
pub mod trim;
pub(crate) mod unload;
pub mod upkeep;

pub use sweep::{SweepResult, Sweeper};

//! One instance: its identity and role, its clock, and its data directory.
//!
//! ```text
//! start:  damage ─▶ deployment ─▶ identity ─▶ state ─▶ boot ─▶ role
//! ```

#![expect(
    missing_docs,
    reason = "part of the `tandem` binary, not a library for others"
)]
#![deny(clippy::print_stderr, reason = "panics when it cannot be written")]

mod addresses;
pub mod base;
pub mod boot;
pub mod caller;
pub mod catalog;
pub mod clock;
pub mod conflicts;
pub mod damage;
mod deployment;
mod directory;
mod earlier;
mod elections;
mod filling;
mod first_copy;
pub mod first_copy_state;
pub mod freshness;
mod group_lag;
mod held;
mod home;
pub mod identity;
pub mod import_state;
pub mod level;
pub mod log_progress;
mod lost;
pub mod neighbours;
pub mod patience;
mod quorum;
mod role;
pub mod routing;
mod siblings;
pub mod socket;
mod state;
pub mod succession;
pub mod syncer;
pub mod tenure;

pub use state::Instance;
pub use tandem_link::role::RoleError;

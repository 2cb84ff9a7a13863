//! One instance: its identity and role, its clock, and its data directory.
//!
//! ```text
//! start:  damage ─▶ deployment ─▶ identity ─▶ state ─▶ boot ─▶ role
//! ```

pub(crate) mod boot;
pub mod caller;
pub(crate) mod catalog;
pub mod clock;
pub(crate) mod conflicts;
pub(crate) mod damage;
mod deployment;
mod directory;
mod elections;
pub(crate) mod freshness;
mod group_lag;
pub mod identity;
pub(crate) mod import_state;
pub mod log_progress;
mod lost;
pub(crate) mod neighbours;
pub mod patience;
mod quorum;
mod role;
pub mod routing;
pub mod socket;
mod state;
pub(crate) mod succession;
pub mod syncer;
pub mod tenure;

pub use state::Instance;
pub use tandem_link::role::RoleError;

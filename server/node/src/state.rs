//! State that commands work on: of the whole server, of one client, and of one turn of an I/O thread.

pub mod accept_health;
pub(crate) mod arrivals;
pub mod clients;
pub(crate) mod compact_requests;
pub mod detached;
pub(crate) mod eviction;
pub mod failover;
pub mod functions;
pub mod interpreter;
pub(crate) mod loads;
pub mod lookup;
mod partitions;
pub mod pause;
pub(crate) mod pause_guard;
pub(crate) mod rate_limits;
pub(crate) mod read_slots;
pub mod scripts;
pub mod server;
pub mod session;
pub mod sharing;
pub(crate) mod swap;
mod tuning;
pub mod turn;
pub(crate) mod turn_boundary;
pub mod upkeep;

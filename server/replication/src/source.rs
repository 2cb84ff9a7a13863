//! The side of a link that accepts, and sends records.
//!
//! ```text
//! accept ─▶ sender ─▶ round ─▶ hear
//!           direct ───┘              on an I/O thread, for the replicas of a leader
//! ```

pub mod accept;
pub mod direct;
mod error;
mod hear;
mod round;
pub(crate) mod sender;

//! The side of a link that accepts, and sends records.

pub mod accept;
pub mod direct;
pub mod hear;
pub mod send;
pub(crate) mod voter_io;
pub(crate) mod voter_task;

//! The start of a link, on both sides.

pub(crate) mod admission;
pub mod authenticate;
pub(crate) mod copies;
pub mod lost;
pub mod messages;
pub(crate) mod rivals;
pub(crate) mod swaps;

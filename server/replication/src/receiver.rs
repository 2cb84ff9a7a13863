//! The side of a link that dials, and pulls records.
//!
//! ```text
//! dialer ─▶ receive ─▶ read_write ─▶ apply
//! ```

pub mod apply;
pub(crate) mod dialer;
pub mod handover;
pub(crate) mod read_write;
pub mod receive;

//! Repairs a damaged tree with copies of its unreadable ranges.
//!
//! ```text
//! receiver   gap, own history ─────────────────────────▶ source: rows of its last checkpoint
//!                                                                + its later records that the receiver holds
//!            + own records that the copy lacks ◀──────── copy, with its history
//!            = the rows that were lost
//! ```
//!
//! A copy has no effect of a record that the receiver lacks. So a repair transfers no writes, and works while the link
//! waits for a lost key, with a source that is ahead or behind, and whether or not the records are committed. A key
//! whose state cannot be determined in this way is *unknown*. It prevents the repair only if it may have been lost.

mod baseline;
mod error;
mod range_copy;
mod receiver;
mod source;
#[cfg(test)]
mod tests;

pub use error::RepairError;
pub use receiver::{LostRange, RepairStep};

//! The entries of the journal of conflicts.
//!
//! ```text
//! TANDEM CONFLICTS [cursor] [MATCH pattern] [COUNT count] [DB number] [REV]
//! ```
//!
//! As with `SCAN`, an iteration begins and ends with cursor 0. `REV` returns the newest entries first.

mod entry;
mod page;
mod query;

pub use entry::{Conflict, ConflictId, EXCERPT_BYTES_MAX, Excerpt, Rule, Write};
pub use page::Page;
pub use query::{COUNT_MAX, Order, Query};

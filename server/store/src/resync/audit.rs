//! The audit: compares two copies of a database in bounded steps while both are written. It changes neither.
//!
//! ```text
//! source     marks its log, reads a range ─▶ question: digests of buckets, and the records that it holds
//! receiver   waits for those records, reads the range ─▶ answer: the keys of unequal buckets, and the records that it holds
//! source     waits for those records, and excuses the keys that its log has changed since the mark
//! ```
//!
//! Both reads saw all records before the mark, and none beyond the end of the source's log. A key that no record in
//! between has changed must therefore be equal. Large collections are compared in the same way, part by part.

mod contents;
mod error;
mod exchange;
mod mark;
mod step;
#[cfg(test)]
mod tests;

pub use error::AuditError;
pub use exchange::{Answer, Held, Question};
pub use step::{Cursor, Outcome, Step, answer};

//! Merges the state of a source with the local one (merge-model.md, rule 6), on the primary and on its replicas.
//!
//! ```text
//! primary    chunks ─ differences ─▶ entries ─┬─▶ inbox ─▶ fork ─▶ switch
//!            the source's records ─▶          │
//!                                           relay
//!                                             ▼
//! replicas                             steps in the log ─▶ inbox ─▶ fork ─▶ switch
//! ```
//!
//! During the scan, entries are only collected. The fork then begins with the state in use, and merges them into the fork.
//! So its work depends on the differences and on the writes since the fork, and not on the size of the data.

mod differences;
mod entry;
mod fork;
mod inbox;
mod join;
mod primary;
mod relay;
mod replica;
mod step;

pub(super) use primary::Merge;
pub use replica::{Preparation, RepeatedMerges};

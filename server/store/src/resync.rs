//! Online full resync: the source scans its objects, and the receiver builds a side state from them and switches to it.
//!
//! ```text
//! source    history H0, LSN L0 ─▶ chunks in order of the hash, then parts of large objects, each as of one moment;
//!           beside and after them, the log from L0
//! replace   chunks ─▶ one sorted run of a new tree ─▶ source's log                             (`rebuild`)
//! refill    the same ─▶ local log from the first record that H0 lacks                          (`rebuild`)
//! merge     differences ─▶ a fork of the local state ─▶ source's log, local log since the fork  (`merge`)
//! ```
//!
//! A chunk may be newer than H0 (a fuzzy cut). That is harmless, because every record after H0 is applied again in causal
//! order, and effects are absolute (rule 2). The same holds for each element of a large object, so its parts need not be
//! one snapshot. The old state serves clients until the switch. A crash at any point leaves the manifest's tree, old or
//! new, with the log that belongs to it.
//!
//! Two things save work without changing that result. A chunk travels without the objects that the receiver has
//! (`outline`), and a new tree begins with existing tables, to which only differences are added (`room`). Both also use
//! the tree of an interrupted attempt, if that cannot simply continue (`bookmark`).

pub mod audit;
mod bookmark;
mod changes;
mod compare;
mod digests;
mod discard;
mod full_resync;
mod guard;
mod image;
mod ingest;
mod large;
mod local_log;
mod local_range;
mod merge;
mod old_collection;
mod outline;
mod pace;
mod packed;
mod part;
mod rebuild;
mod room;
mod scanned;
mod side;
mod source;
mod spool;
mod switch;
#[cfg(test)]
pub(crate) mod tests;
mod unreadable;

pub use crate::reserve::{SPARE_BYTES, spare_bytes};
pub use changes::{Change, ChangeReader};
pub use compare::OUTLINES_MAX;
pub use digests::digest_keys;
pub use full_resync::FullResync;
pub use merge::{Preparation, RepeatedMerges};
pub use outline::Offer;
pub use packed::{KeyState, PackedObjects, pack_object};
pub use source::{Chunk, Source};

/// Handling of the receiver's existing state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Merges it with the source's state (rule 6).
    Merge,
    /// Rebuilds it from the source's state and the local log, without relying on the local tree.
    Refill,
    /// Discards it for the source's state.
    Replace,
}

//! The journal of conflicts: the newest overruled writes that an instance knows of.
//!
//! ```text
//! merges, recovery ─ note ──▶ ┌─────────┐ ─ read ───▶ TANDEM CONFLICTS
//! linked instances ─ import ▶ │ ConflictJournal │ ─ export ─▶ linked instances
//!                             └─────────┘ ─ save ───▶ DIR/conflicts
//! ```
//!
//! It is no part of the replicated data, and none of its failures affects that data.

mod entries;
mod entry;
mod exchange;
mod file;
mod journal;
mod ring;
#[cfg(test)]
mod tests;

pub use journal::ConflictJournal;
pub use ring::Settings;

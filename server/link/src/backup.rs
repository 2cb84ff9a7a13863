//! Backups: the frames of a full resync, for a receiver that reads them later.
//!
//! ```text
//! Export ─▶ FullBegin, FullSlice ..., FullEnd, Records ... ─▶ any storage ─▶ Restore
//! ```
//!
//! The records complete the scan, so a backup is the database as of one moment: the end of the scan. It
//! includes the version vector. A restored database can therefore be merged with a later state of the
//! original, and keys that were deleted in between stay deleted (rule 6).

mod error;
mod export;
mod restore;

pub use error::BackupError;
pub use export::Export;
pub use restore::{Restore, Restored};

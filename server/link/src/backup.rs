//! Backups: the frames of a full resync, for a receiver that reads them later.
//!
//! ```text
//! Export ─▶ FullBegin, FullSlice ..., FullEnd, Records ... ─▶ any storage ─▶ Restore
//! ```
//!
//! The records complete the scan, so a backup is the database as of one moment: the end of the scan. It
//! includes the version vector. A restored database can therefore be merged with a later state of the
//! original, and keys that were deleted in between stay deleted (rule 6).
//!
//! An archive continues a backup with the log. A point-in-time restore sends its target, the backup, and then records:
//!
//! ```text
//! Tail ─▶ Origins, Records ... ─▶ any storage ─▶ Replay ─▶ Held, the backup, Records ... ─▶ Restore
//! ```

mod digest;
mod earlier;
mod edits;
mod error;
mod export;
mod frames;
mod position;
mod replay;
mod request;
mod restore;
mod system_tail;
mod tail;
mod users;

pub use digest::{Compared, Digest, Digesting, LogEnd};
pub use edits::{Change, Edit};
pub use error::BackupError;
pub use export::Export;
pub use frames::{Logged, Scanned, for_each_record};
pub use position::{Head, Position, Progress};
pub use replay::Replay;
pub use request::{Content, Request, WINDOW_PIECES};
pub use restore::{Restore, Restored};
pub use system_tail::SystemTail;
pub use tail::{Batch, Tail};
pub use users::{SavedUsers, Word};

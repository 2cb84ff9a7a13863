//! Errors of a repair.

use tandem_merge::{DecodeError, Refused};

use crate::error::StoreError;
use crate::log::ReadError;
use crate::tree::TreeError;

/// The reason why a step of a repair has failed. No readable data has changed.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The database has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The tree cannot be read or written.
    #[error("{}", .0.describe())]
    Tree(#[from] TreeError),
    /// The log cannot be read.
    #[error("failed to read the log: {0}")]
    ReadLog(#[from] ReadError),
    /// Stored or received bytes do not decode.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The log does not continue the history of a copy.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// No read has failed in a table.
    #[error("the damage is in no known table")]
    Unlocated,
    /// Pages differ between instances.
    #[error("the damage is within a large collection")]
    Pages,
    /// One side has holes, or has not applied a record.
    #[error("the data lacks some writes")]
    Incomplete,
    /// The records that only one side holds are no longer in its log.
    #[error("the instances differ by more than their logs")]
    LogPurged,
    /// A flush, a rewind or a full resync has intervened.
    #[error("the data was flushed or replaced")]
    Replaced,
    /// The copy lacks the state of a lost key.
    #[error("a lost key is large, or has changed since")]
    UnknownKey,
    /// The history of the source covers keys that it does not have, as after `accept-damaged-data`.
    #[error("the copy has none of the lost keys")]
    EmptyCopy,
}

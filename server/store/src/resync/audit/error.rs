//! The reasons why a step of an audit has no result.

use crate::error::StoreError;
use crate::log::ReadError;
use tandem_merge::DecodeError;

/// The reason why a step has to be repeated. None of them means that the copies differ.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// The objects could not be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The log could not be read.
    #[error(transparent)]
    Log(#[from] ReadError),
    /// A message or a record is invalid.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The objects may not match the version vector.
    #[error("the database is damaged, incomplete, moving or in a full resync")]
    Unfit,
    /// The data has changed in a way that names no keys.
    #[error("the database was flushed or replaced during the comparison")]
    Replaced,
    /// One side lacks records of the other.
    #[error("replication lags too much")]
    Lagging,
    /// The other side has broken the protocol.
    #[error("the answer does not fit the question")]
    Unexpected,
}

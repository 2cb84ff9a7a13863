//! Errors of backups and restores.

use crate::message::{FrameError, MessageError};
use tandem_merge::{DecodeError, Stamp};
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::StoreError;
use tandem_store::log::ReadError;

/// Reason why a backup or a restore has failed. The database is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The writes during the scan could not be read.
    #[error("failed to read the writes during the backup ({0}); repeat it")]
    Log(#[from] ReadError),
    /// The scan and the log do not form a consistent state.
    #[error("{0} during the backup; repeat it")]
    Disturbed(&'static str),
    /// The log does not continue the archive, which needs a new backup.
    #[error("{0}")]
    Gap(&'static str),
    /// The database lacks records until it is repaired (rule 7).
    #[error("database {0} has a hole; repair it")]
    Hole(u32),
    /// A record renames or copies a large collection, but its writer lacked some of the archived records (rule 19).
    #[error(
        "a large collection was renamed or copied by a primary that lacked some archived writes; restore to a time \
         before that, or after the next backup"
    )]
    Reference(Stamp),
    /// A frame is damaged.
    #[error("the backup is damaged: {0}")]
    Frame(#[from] FrameError),
    /// A message does not decode.
    #[error("the backup is damaged: {0}")]
    Message(#[from] MessageError),
    /// A record or the history does not decode.
    #[error("the backup is damaged: {0}")]
    Decode(#[from] DecodeError),
    /// Frames are missing or out of order.
    #[error("the backup is incomplete")]
    Incomplete,
    /// The result would not be the contents of the backup.
    #[error(
        "database {0} has keys, or a part of this backup's history; restore into a new server or resource"
    )]
    InUse(StoredDatabase),
    /// A group of this cluster would mistake writes in the backup for its own (rule 10).
    #[error(
        "server id {0} was used in the backup, too; give its group a new one (`CONFIG SET server-id N`)"
    )]
    ServerId(ServerId),
}

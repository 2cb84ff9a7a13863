//! Reasons why an import cannot start, continue or end.

use std::io;
use tandem_execute::RdbError;
use tandem_proto::Refusal;
use tandem_store::StoreError;
use tandem_store::hash::KEY_BYTES_MAX;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportError {
    /// The only error after which an import continues by itself.
    #[error("no connection to the source")]
    Connection(#[from] io::Error),
    #[error(transparent)]
    Snapshot(RdbError),
    #[error("failed to import key `{}`", .0.escape_ascii())]
    Key(Vec<u8>, #[source] Box<Self>),
    #[error(
        "the source sent `{0}`, which cannot be imported; stop using it and restart the import"
    )]
    Unsupported(String),
    #[error("`{command}` from the source failed: {reason}; restart the import")]
    Command { command: String, reason: String },
    #[error("the source uses database {0}; raise `databases` and restart the import")]
    Database(u32),
    #[error("a key has {0} bytes, at most {KEY_BYTES_MAX} are possible; rename it at the source")]
    LongKey(usize),
    #[error("failed to write imported data")]
    Store(#[from] StoreError),
    #[error("failed to start or end the import")]
    System(#[source] io::Error),
    #[error(transparent)]
    Url(#[from] tandem_client::url::InvalidUrl),
    #[error("an import copies all databases; leave the number out of the URL")]
    OneDatabase,
    #[error("this instance is not a master that accepts writes; run the import on one")]
    NotMaster,
    #[error(
        "a shard cannot import from Redis, because it holds only some slots; use `tandem copy`"
    )]
    Sharded,
    #[error(
        "an import deletes all keys on all masters, and there are keys; add REPLACE to confirm"
    )]
    NotEmpty,
    #[error(
        "the import was started on another instance; use that one, or if it is lost, \
         run TANDEM IMPORT STOP FORCE"
    )]
    OtherImporter,
    #[error(
        "the import is incomplete, see INFO replication; to accept writes anyway, \
         run TANDEM IMPORT STOP FORCE"
    )]
    Incomplete,
}

impl From<RdbError> for ImportError {
    fn from(error: RdbError) -> Self {
        match error {
            RdbError::Read(error) => Self::Connection(error),
            error => Self::Snapshot(error),
        }
    }
}

impl From<ImportError> for Refusal {
    fn from(error: ImportError) -> Self {
        Self::err(error.into_line())
    }
}

impl ImportError {
    /// Returns the message with its causes, in one line.
    pub(crate) fn into_line(self) -> String {
        format!("{:#}", anyhow::Error::new(self)).replace(['\r', '\n'], " ")
    }
}

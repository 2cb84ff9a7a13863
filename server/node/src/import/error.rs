//! Reasons why an import cannot start, continue or end.

use std::io;
use tandem_execute::RdbError;
use tandem_proto::Refusal;
use tandem_store::StoreError;
use tandem_store::hash::KEY_BYTES_MAX;

/// Most lines of an error that `INFO` and the log show.
const LINES_MAX: usize = 100;
const SHOWN_KEY_BYTES: usize = 64;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportError {
    /// The only error after which an import continues by itself.
    #[error("no connection to the source")]
    Connection(#[from] io::Error),
    #[error(transparent)]
    Snapshot(RdbError),
    #[error(
        "the source sent `{0}`, which cannot be imported; stop using it and restart the import"
    )]
    Unsupported(String),
    #[error("`{command}` from the source failed: {reason}; restart the import")]
    Command { command: String, reason: String },
    #[error("the source uses database {0}; raise `databases` and restart the import")]
    Database(u32),
    #[error(
        "the key `{start}...` has {bytes} bytes, at most {KEY_BYTES_MAX} are possible; rename it at the source"
    )]
    LongKey { start: String, bytes: usize },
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
    /// Fails if a key is too long to be stored.
    pub(super) fn check_key(key: &[u8]) -> Result<(), Self> {
        if key.len() <= KEY_BYTES_MAX {
            return Ok(());
        }
        Err(Self::LongKey {
            start: key[..SHOWN_KEY_BYTES].escape_ascii().to_string(),
            bytes: key.len(),
        })
    }

    /// Whether the message can quote the user's data, which the log must not show.
    pub(super) fn may_name_keys(&self) -> bool {
        matches!(
            self,
            Self::Snapshot(_) | Self::Command { .. } | Self::LongKey { .. }
        )
    }

    /// Returns the message with its causes, in one line.
    pub(crate) fn into_line(self) -> String {
        let text = format!("{:#}", anyhow::Error::new(self)).replace(":\n", ": ");
        let mut lines: Vec<&str> = text.split(['\r', '\n']).collect();
        if lines.len() > LINES_MAX {
            lines.truncate(LINES_MAX);
            lines.push("`tandem copy --check` lists all keys of unsupported types");
        }
        lines.join(" | ")
    }
}

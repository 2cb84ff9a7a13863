//! Errors of the store.

use crate::log::LogError;
use crate::tree::TreeError;
use tandem_merge::codec::DecodeError;
use tandem_merge::history::Refused;
use tandem_merge::record::TooLarge;

/// An error of a database.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The tree failed.
    #[error(transparent)]
    Tree(#[from] TreeError),
    /// The log takes nothing.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Stored or received bytes do not decode.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The instance is no writer now.
    #[error("this instance does not write")]
    NotWriter,
    /// Another cluster accepts the writes to this database.
    #[error("database {0} is written in another cluster; connect to that one (see DUP DETAIL)")]
    Closed(u32),
    /// A record that is larger than any receiver takes. Nothing was written.
    #[error("{}", TooLarge { bytes: *bytes })]
    TooLarge {
        /// Of its effects.
        bytes: usize,
    },
    /// A record must not be applied; the link stops.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// A record refers to a collection that may be different here (MODEL.md, rule 19). The link has to merge the state
    /// of its source instead.
    #[error(
        "a large collection was renamed or copied concurrently with other writes; the link continues with a full resync"
    )]
    NeedsState,
    /// The operating system failed.
    #[error("failed to {verb}")]
    Io {
        /// The operation that failed.
        verb: &'static str,
        /// Why.
        source: std::io::Error,
    },
    /// A file without which nothing can be said of the data.
    #[error(
        "{damage}; restore it from a backup, or have this instance follow one that holds the data \
         (`--replicaof HOST PORT`): it then gets a full resync. To go on with what is left and give up the \
         rest for good, start once with `--accept-damaged-data yes`"
    )]
    Damaged {
        /// The file, and what is wrong with it.
        damage: String,
    },
    /// A full resync was refused or could not go on.
    #[error("{0}")]
    Resync(String),
}

impl StoreError {
    /// Wraps an operating system error.
    pub fn io(verb: &'static str) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::Io { verb, source }
    }
}

//! The reasons why a source ends a link.

use crate::transport::wire::WireError;
use tandem_link::Refusal;
use tandem_link::source::FeedError;

/// Reason why a link ends on the source's side.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    /// The connection has failed.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The log cannot be read, or the receiver needs log that was purged.
    #[error(transparent)]
    Feed(#[from] FeedError),
    /// The release of the receiver cannot read the data any more.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The link was closed, for this reason.
    #[error("{0}")]
    Closed(String),
}

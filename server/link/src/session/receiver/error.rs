//! The reasons why the session of a receiver ends.

use crate::message::{FullMode, Refusal};
use crate::quorum::QuorumError;
use std::io;
use tandem_proto::status::LinkKind;
use tandem_proto::status::quorum::Term;
use tandem_store::{ResyncError, StoreError};

/// Reason why a session ends.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// The store has refused a record or failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The message is not allowed in this state.
    #[error("the source sent {0}")]
    Unexpected(&'static str),
    /// A change of role that the full resync requires could not be stored.
    #[error("failed to switch to the new state: {0}")]
    Role(String),
    /// The source refuses all databases, or one that a handover needs.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// A promise or a vote was refused, or could not be stored.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// The instance has promised this term, and the source does not lead it or a later one.
    #[error("it is not the primary of term {0} or a later one")]
    NotLeader(Term),
    /// The instance has promised another term or begun to lead since the handshake.
    #[error("a promotion has ended the link")]
    Fenced,
    /// The replica has writes that its group had stopped waiting for, so the log would not make their data equal.
    #[error("this instance has returned with late writes; a full resync follows their handover")]
    LateWrites,
    /// The instance had records that the leader lacks. The handshake has to be repeated.
    #[error("writes that no majority had are set aside")]
    Diverged {
        /// Whether some remain, which a full resync with [`FullMode::Overwrite`](crate::FullMode) has to discard.
        needs_resync: bool,
    },
}

impl ReceiveError {
    pub(super) fn role(error: &io::Error) -> Self {
        Self::Role(error.to_string())
    }
}

impl ReceiveError {
    /// Returns the full resync that gets a link of this kind past a record that has failed.
    pub(super) fn remedy(&self, kind: LinkKind) -> Option<FullMode> {
        match self {
            Self::LateWrites => Some(FullMode::Rescue),
            Self::Store(StoreError::Resync(ResyncError::NotRepeated(_)))
                if kind == LinkKind::Replica =>
            {
                Some(FullMode::Rescue)
            }
            Self::Store(
                StoreError::NeedsState | StoreError::Resync(ResyncError::NotRepeated(_)),
            ) => Some(FullMode::Merge),
            _ => None,
        }
    }
}

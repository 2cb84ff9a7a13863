//! Reasons why a role does not change. Each text is the complete error reply.

use crate::quorum::{Defeat, QuorumError};
use std::io;
use tandem_proto::{Epoch, ServerId};

/// Reason why a change of role was rejected.
#[derive(Debug, thiserror::Error)]
pub enum RoleError {
    /// The epoch is too low.
    #[error(
        "STALE epoch {asked} is not above {seen}, the highest this group has seen; claim a higher one"
    )]
    Stale {
        /// Requested epoch.
        asked: Epoch,
        /// Highest known epoch.
        seen: Epoch,
    },
    /// The data is incomplete.
    #[error("NOTELIGIBLE {0}")]
    NotEligible(String),
    /// The identity could not be stored.
    #[error("ERR failed to persist the role")]
    Persist(#[source] io::Error),
    /// The state of quorum mode does not allow it.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
}

/// Reason why a promotion in quorum mode failed, or a ballot was refused.
#[derive(Debug, thiserror::Error)]
pub enum PromotionError {
    /// The role cannot change.
    #[error(transparent)]
    Role(#[from] RoleError),
    /// This instance cannot promise the term.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// The other voters have not promised it.
    #[error(transparent)]
    Defeat(#[from] Defeat),
    /// The candidate belongs to another group.
    #[error("ERR the candidate has server id {theirs}, and this group {own}")]
    OtherGroup {
        /// Server id of the candidate.
        theirs: ServerId,
        /// Server id of this instance.
        own: ServerId,
    },
}

impl PromotionError {
    /// Whether another instance has a later claim, so that no further attempt with this epoch can succeed.
    pub fn is_superseded(&self) -> bool {
        matches!(
            self,
            Self::Defeat(Defeat::Superseded(_)) | Self::Role(RoleError::Stale { .. })
        )
    }
}

//! The output of an elector. The caller carries out each order in the background.

use super::memory::{Memory, MemoryFile};
use super::notice::Notice;
use crate::quorum::{Nomination, Quorum, QuorumError};
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{Charter, CharterStamp, Term};

/// An action of an elector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    /// Exchange notices, and then call `replied`.
    Call {
        /// The instance to call.
        to: InstanceId,
        /// The request.
        notice: Box<Notice>,
        /// Time after which the instance counts as silent.
        timeout_ms: u64,
    },
    /// Run the chore, and then call `stored`.
    Store(Chore),
    /// Run a candidacy, and then call `stood`.
    Stand(Nomination<InstanceId>),
    /// Become a replica. The order is repeated until the link is up, and must not interrupt a handshake.
    Follow {
        /// The instance to follow.
        leader: InstanceId,
        /// The term that it leads.
        term: Term,
    },
}

/// Work that may wait for the disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Chore {
    /// On a leader: instances with their promised terms and stored charters.
    pub(super) confirmations: Vec<(InstanceId, Term, CharterStamp)>,
    /// On a restored volume: the promise that it had made.
    pub(super) doubt: Option<(Term, InstanceId)>,
    pub(super) charter: Option<Box<Charter>>,
    pub(super) memory: Option<Memory>,
}

impl Chore {
    /// Does the work. After a failure, the elector orders it again.
    pub fn run(&self, quorum: &Quorum, file: &MemoryFile) -> Result<(), QuorumError> {
        for (id, promised, stamp) in &self.confirmations {
            quorum.note_stored(id, *promised, *stamp);
        }
        if let Some((promised, to)) = &self.doubt {
            quorum.doubt(*promised, to)?;
        }
        if let Some(charter) = &self.charter {
            quorum.adopt(charter)?;
        }
        if let Some(memory) = &self.memory {
            file.store(memory)?;
        }
        Ok(())
    }
}

//! The state of a long command between its start on another thread and its end on the I/O thread.

use std::time::Duration;
use tandem_merge::{Concurrency, EffectWriter};
use tandem_proto::StoredDatabase;
use tandem_store::database::KeyVersion;
use tandem_store::tree::PageSupply;
use tokio::sync::oneshot;

/// A command that runs on a copy of its keys.
#[derive(Debug)]
pub struct Detached {
    /// Number of attempts, including this one.
    pub(crate) attempts: u8,
    pub(crate) circumstances: Circumstances,
    pub(crate) attempted: oneshot::Receiver<Attempted>,
}

/// All that an attempt leaves.
#[derive(Debug, Default)]
pub(crate) struct Attempted {
    /// `None` if the keys could not be copied or read.
    pub(crate) outcome: Option<Outcome>,
    pub(crate) pages: PageSupply,
}

/// The state of the instance, a change of which voids an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Circumstances {
    pub(crate) database: StoredDatabase,
    pub(crate) concurrency: Concurrency,
    pub(crate) quorum_generation: u64,
}

/// The result of an attempt, which has had no effect yet.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) version: KeyVersion,
    /// `None` if it exceeds the client's limit.
    pub(crate) reply: Option<Vec<u8>>,
    pub(crate) effects: EffectWriter,
    pub(crate) has_only_repeats: bool,
    pub(crate) took: Duration,
}

//! State of a `FAILOVER`. `commands::failover` runs it.

use std::sync::atomic::{AtomicBool, Ordering};
use tandem_lock::{Mutex, order};
use tandem_proto::Refusal;

/// Phase of a `FAILOVER`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum FailoverPhase {
    /// No failover is in progress.
    #[default]
    None,
    /// Writes are paused until the replica has all records.
    WaitingForSync,
    /// This instance stops writing, and the replica receives the last records.
    InProgress,
    /// The replica has been told to take over.
    Ordered,
}

impl FailoverPhase {
    /// Returns the name in `INFO`.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "no-failover",
            Self::WaitingForSync => "waiting-for-sync",
            Self::InProgress | Self::Ordered => "failover-in-progress",
        }
    }
}

/// State of the failover of an instance.
#[derive(Debug, Default)]
pub struct Failover {
    phase: Mutex<FailoverPhase, order::Failover>,
    aborted: AtomicBool,
}

impl Failover {
    pub fn phase(&self) -> FailoverPhase {
        *self.phase.lock()
    }

    /// Starts a failover. `choose` can reject it.
    pub(crate) fn begin<T>(
        &self,
        choose: impl FnOnce() -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let mut phase = self.phase.lock();
        if *phase != FailoverPhase::None {
            return Err(Refusal::err("FAILOVER already in progress."));
        }
        let chosen = choose()?;
        *phase = FailoverPhase::WaitingForSync;
        self.aborted.store(false, Ordering::Release);
        Ok(chosen)
    }

    /// Ends the wait for the replica.
    pub(crate) fn proceed(&self) {
        *self.phase.lock() = FailoverPhase::InProgress;
    }

    /// Refuses aborts from now on. Returns false if one came first.
    pub(crate) fn order(&self) -> bool {
        let mut phase = self.phase.lock();
        if self.is_aborted() {
            return false;
        }
        *phase = FailoverPhase::Ordered;
        true
    }

    /// Ends the failover.
    pub(crate) fn end(&self) {
        *self.phase.lock() = FailoverPhase::None;
    }

    /// Whether the failover was aborted.
    pub(crate) fn is_aborted(&self) -> bool {
        self.aborted.load(Ordering::Acquire)
    }

    /// Whether a failover is in progress.
    pub fn is_running(&self) -> bool {
        self.phase() != FailoverPhase::None
    }

    /// Aborts the failover unless the promotion has begun.
    pub fn abort(&self) -> Result<(), Refusal> {
        let phase = self.phase.lock();
        match *phase {
            FailoverPhase::None => Err(Refusal::err("No failover in progress.")),
            FailoverPhase::Ordered => Err(Refusal::err(
                "FAILOVER can no longer be aborted, because the replica has been told to take over. Wait for its end, \
                 then fail over again if necessary.",
            )),
            FailoverPhase::WaitingForSync | FailoverPhase::InProgress => {
                self.aborted.store(true, Ordering::Release);
                Ok(())
            }
        }
    }
}

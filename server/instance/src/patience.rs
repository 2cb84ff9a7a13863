//! Decides how long a client waits for a majority, and how it learns that the wait has ended.
//!
//! Job workers reconnect after a closed connection, but many exit on an error reply. A reply that is dropped while its
//! write still commits also loses the job that it carries. So by default a client waits long, and gets no error.

/// Time without a majority after which a primary reports the loss, unless `quorum-timeout` is set.
const LOSS_MS: u64 = 3_000;
/// Longest wait of a client, unless `quorum-timeout` is set. It outlasts the restart of a replica's pod.
const WAIT_MS_MAX: u64 = 120_000;

/// The meaning of the setting `quorum-timeout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Patience {
    /// Clients wait for the outcome. If it stays unknown, their connections close without an error.
    Long,
    /// Clients get an error after this many milliseconds.
    Limited(u64),
}

/// The evidence that another primary has taken over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Replacement {
    /// There is none.
    Unlikely,
    /// The operator is out of reach, and may have promoted another instance.
    Possible,
    /// Another instance knows a later epoch.
    Known,
}

/// The effect of the commands whose replies a client waits for. The greater value includes the smaller one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stake {
    /// They have changed nothing, or have not run yet.
    #[default]
    Nothing,
    /// They have written nothing, but may have had another effect, such as a published message.
    SideEffect,
    /// They have written to the log.
    Write,
}

impl Patience {
    /// Returns the time without a majority after which a primary reports the loss and runs no more commands.
    pub fn loss_ms(self) -> u64 {
        match self {
            Self::Long => LOSS_MS,
            Self::Limited(timeout_ms) => timeout_ms,
        }
    }

    /// Returns the longest wait of a client. One without a write loses nothing by looking for another primary early.
    pub fn wait_ms(self, replacement: Replacement, stake: Stake) -> u64 {
        match (self, replacement, stake) {
            (Self::Long, Replacement::Unlikely, _)
            | (Self::Long, Replacement::Possible, Stake::Write) => WAIT_MS_MAX,
            _ => self.loss_ms(),
        }
    }
}

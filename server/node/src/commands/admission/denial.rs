//! The reasons for which a client's command does not run.

use super::transaction::Discarded;
use crate::commands::resolve::Detour;
use std::time::Duration;
use tandem_proto::Refusal;
use tandem_proto::command::{CommandId, CommandSpec};

/// Reason why a client's command does not run, or not yet.
#[derive(Debug)]
pub(crate) enum Denial {
    /// The command or subcommand is unknown, or has the wrong number of arguments.
    Malformed,
    /// Rejected with this error.
    Refused(Refusal),
    /// To be repeated after the end of a pause.
    Postponed,
    /// To be repeated when the write rate allows it.
    Throttled,
    /// To be repeated after this time.
    Delayed(Duration),
    /// Rejected with this error. The connection is closed.
    Disconnected(Refusal),
    /// Rejected without a reply. The connection is closed.
    Dismissed,
}

impl Denial {
    /// Rejects a command. For `EXEC`, the error also says that the transaction is discarded.
    #[cold]
    pub(super) fn aborting(spec: &CommandSpec, refusal: Refusal) -> Self {
        if spec.id == CommandId::Exec {
            Self::Refused(Discarded::because_of(refusal).0)
        } else {
            Self::Refused(refusal)
        }
    }
}

impl From<Refusal> for Denial {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Detour> for Denial {
    fn from(detour: Detour) -> Self {
        match detour {
            Detour::Wait(time) => Self::Delayed(time),
            Detour::Refuse(refusal) => Self::Refused(refusal),
        }
    }
}

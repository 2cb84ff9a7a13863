//! Error replies for failures of the store.

use tandem_proto::reply::Reply;
use tandem_proto::{Code, Refusal};
use tandem_store::StoreError;
use tandem_store::log::LogError;

use crate::state::eviction::OUT_OF_SPACE;

/// Writes the error reply for a failure of the store.
pub(super) fn refuse(error: &StoreError, reply: &mut Reply<'_>) {
    reply.refusal(&refusal_for(error));
}

/// Returns the error for a failure of the store, and logs one that is unexpected.
pub(super) fn refusal_for(error: &StoreError) -> Refusal {
    match error {
        StoreError::Log(LogError::Full) => OUT_OF_SPACE.clone(),
        StoreError::Log(LogError::NoDescriptor) => Refusal::fixed(
            Code::Misconf,
            "no file descriptor is free for the log: writes are refused until one is; raise \
             the limit of open files, or lower maxclients",
        ),
        StoreError::Log(LogError::Poisoned) => Refusal::fixed(
            Code::Misconf,
            "the log failed to persist: writes are refused until this server is restarted",
        ),
        StoreError::Log(LogError::Starved) => Refusal::fixed(
            Code::Misconf,
            "the log failed to persist for want of space: free space on its device, then \
             restart this server; until then writes are refused",
        ),
        StoreError::NotWriter => Refusal::fixed(
            Code::ReadOnly,
            "You can't write against a read only replica.",
        ),
        StoreError::Closed(_) => Refusal::new(Code::ReadOnly, error),
        StoreError::Moved(_) => Refusal::new(Code::TryAgain, error),
        StoreError::TooLarge { .. }
        | StoreError::LoadsTooMuch(_)
        | StoreError::TakesTooMuch { .. }
        | StoreError::TooManyKeys { .. } => Refusal::err(error),
        error => {
            tracing::error!(error = error as &dyn std::error::Error, "command failed");
            let mut text = error.to_string();
            let mut cause = std::error::Error::source(error);
            while let Some(inner) = cause {
                text = format!("{text}: {inner}");
                cause = inner.source();
            }
            Refusal::err(text)
        }
    }
}

//! The state of the listeners, for health checks.

use std::io;
use std::time::{Duration, Instant};
use tandem_lock::Mutex;

/// Start and reason of a failure to accept connections, for health checks.
#[derive(Debug, Default)]
pub struct AcceptHealth(Mutex<Option<(Instant, String)>>);

impl AcceptHealth {
    /// Returns the failure if it has lasted for at least this time.
    pub fn failure(&self, lasting: Duration) -> Option<String> {
        let failure = self.0.lock();
        let (since, reason) = failure.as_ref()?;
        (since.elapsed() >= lasting).then(|| reason.clone())
    }

    pub(crate) fn failed(&self, error: &io::Error) {
        let mut failure = self.0.lock();
        if failure.is_none() {
            tracing::error!(
                error = error as &dyn std::error::Error,
                "failed to accept connections, retrying"
            );
            *failure = Some((Instant::now(), error.to_string()));
        }
    }

    pub(crate) fn succeeded(&self) {
        if self.0.lock().take().is_some() {
            tracing::info!("accepting connections again");
        }
    }
}

//! State that the endpoints report.

use crate::state::server::Server;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;
use tokio::sync::Notify;

/// The process as the endpoints see it.
#[derive(Debug)]
pub(super) struct Subject {
    pub(super) server: OnceLock<Weak<Server>>,
    pub(super) started: Instant,
    pub(super) stop: Notify,
    /// Time and result of the last liveness check.
    pub(super) looked: tokio::sync::Mutex<Option<(tokio::time::Instant, bool)>>,
}

impl Subject {
    /// Returns the server, or `None` while the log is recovered.
    pub(super) fn server(&self) -> Option<Arc<Server>> {
        self.server.get()?.upgrade()
    }
}

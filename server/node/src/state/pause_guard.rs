//! Stops the commands of clients for a task of the server.

use super::pause::Paused;
use super::server::Server;
use std::ops::Deref;
use std::time::{Duration, Instant};

/// Usual limit of a wait for the commands that are under way. Workers that have stopped never answer.
pub(crate) const COMMANDS_TIMEOUT: Duration = Duration::from_secs(5);

/// Delays commands until it is dropped.
#[derive(Debug)]
pub(crate) struct PauseGuard<S: Deref<Target = Server>>(S, Paused);

impl<S: Deref<Target = Server>> PauseGuard<S> {
    /// Delays new commands. Those that are under way [end later](Server::await_commands).
    pub(crate) fn new(server: S, paused: Paused) -> Self {
        server.pause.hold(paused);
        Self(server, paused)
    }
}

impl<S: Deref<Target = Server>> Drop for PauseGuard<S> {
    fn drop(&mut self) {
        self.0.pause.release(self.1);
        self.0.wake_workers();
    }
}

impl Server {
    /// Returns which commands are delayed.
    #[inline]
    pub fn paused(&self) -> Option<Paused> {
        self.pause.present().map(|(paused, _)| paused)
    }

    /// Blocks until the commands that are under way have ended. Returns false after the timeout.
    pub(crate) fn await_commands(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        self.await_workers(|| Instant::now() >= deadline);
        Instant::now() < deadline
    }
}

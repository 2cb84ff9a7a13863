//! Stops the commands of clients for a task of the server.

use super::pause::Paused;
use super::server::Server;
use std::ops::Deref;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::time::timeout_at;

/// Usual limit of a wait for the commands that are under way. Workers that have stopped never answer.
pub(crate) const COMMANDS_TIMEOUT: Duration = Duration::from_secs(5);

/// Delays commands until it is dropped.
#[derive(Debug)]
pub(crate) struct PauseGuard<S: Deref<Target = Server>>(S, Paused);

impl<S: Deref<Target = Server>> PauseGuard<S> {
    /// Delays new commands. Those that are under way [end later](Server::await_paused).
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

    /// Like [`await_commands`](Self::await_commands), but also waits for a `MOVE` that takes several turns. The caller
    /// holds a pause, so that no other one begins, and runs in `block_in_place`.
    pub(crate) fn await_paused(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        let turn = Handle::current().block_on(timeout_at(deadline.into(), self.moves.lock()));
        drop(turn);
        self.await_commands(deadline.saturating_duration_since(Instant::now()))
    }

    /// Blocks until the commands that are under way have ended. Returns false after the timeout.
    pub(crate) fn await_commands(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        self.await_workers(|| Instant::now() >= deadline);
        Instant::now() < deadline
    }
}

//! Ends the writes of a healthy primary without leaving a client in doubt.

use crate::base::inbox::Message;
use crate::base::machine::uptime_ms;
use crate::state::server::Server;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_link::quorum::{Barrier, Passage};
use tandem_link::routing::DRAIN_MS;
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

/// Longest wait for the workers, and for a majority to have the last writes.
const STAGE_TIMEOUT: Duration = Duration::from_millis(150);

/// New commands and new clients of the `rw-port` wait until this is dropped.
#[derive(Debug)]
pub(crate) struct Leaving(Arc<Server>);

impl Drop for Leaving {
    fn drop(&mut self) {
        self.0.instance.routing.set_leaving(false);
        self.0.wake_workers();
    }
}

/// Closes the clients of the `rw-port` between their commands, waits until the last writes are committed and
/// answered, and stops leading. The stored role does not change.
pub(crate) async fn step_down(server: &Arc<Server>) -> Leaving {
    let (instance, quorum) = (&server.instance, &server.instance.quorum);
    let had_clients = instance.routing.is_open() && instance.is_writable();
    instance.routing.set_leaving(true);
    let leaving = Leaving(Arc::clone(server));
    if had_clients {
        server.send_all(&|| Message::Rerouted);
        sleep(Duration::from_millis(DRAIN_MS)).await;
    }
    if instance.is_writable() {
        instance.routing.hold_commands();
        finish_turns(server);
        block_in_place(|| {
            instance.end_origin();
            // A failed log never commits, and the wait below ends by its timeout.
            instance.store.opened().for_each(|it| drop(it.flush_all()));
        });
        server.log_grew();
        let barrier = Barrier::new(&instance.store, quorum.generation(), uptime_ms());
        let is_decided = || barrier.passage(quorum, &instance.store) != Passage::Pending;
        drop(timeout(STAGE_TIMEOUT, instance.logs.readable.until(is_decided)).await);
        finish_turns(server);
    }
    block_in_place(|| instance.suspend());
    leaving
}

/// Waits until each worker has run a whole turn.
fn finish_turns(server: &Server) {
    let deadline = Instant::now() + STAGE_TIMEOUT;
    for _ in 0..2 {
        block_in_place(|| server.await_workers(|| Instant::now() >= deadline));
    }
}

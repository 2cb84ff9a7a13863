//! Carries out the actions of a [`StepDown`].

use crate::state::pause::Paused;
use crate::state::pause_guard::PauseGuard;
use crate::state::server::Server;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::base::inbox::Message;
use tandem_instance::base::machine::uptime_ms;
use tandem_link::quorum::{Departure, STEP_DOWN_MS, StepDown};
use tokio::task::block_in_place;
use tokio::time::timeout;

/// New commands and new clients of the `rw-port` wait until this is dropped.
#[derive(Debug)]
pub(crate) struct Leaving(Arc<Server>, Option<PauseGuard<Arc<Server>>>);

impl Drop for Leaving {
    fn drop(&mut self) {
        self.0.instance.routing.set_leaving(false);
        self.0.wake_workers();
    }
}

/// Stops writing and leading. The stored role does not change.
pub(crate) async fn step_down(server: &Arc<Server>) -> Leaving {
    let instance = &*server.instance;
    let quorum = &instance.quorum;
    let store = &instance.store;
    let mut progress = StepDown::begin(instance.routing.is_open() && instance.is_writable());
    instance.routing.set_leaving(true);
    let mut leaving = Leaving(Arc::clone(server), None);
    loop {
        match block_in_place(|| progress.step(quorum, store, instance.is_writable(), uptime_ms())) {
            Departure::CloseClients => server.send_all(&|| Message::Rerouted),
            Departure::Wait(until_ms) => {
                server.log_grew();
                let left = Duration::from_millis(until_ms.saturating_sub(uptime_ms()));
                let is_decided = || progress.is_decided(quorum, store);
                drop(timeout(left, instance.logs.readable.until(is_decided)).await);
            }
            Departure::StopWriting => {
                leaving.1 = Some(PauseGuard::new(Arc::clone(server), Paused::Data));
                finish_turns(server);
                block_in_place(|| instance.role.stop_writing(instance));
            }
            Departure::Answer => finish_turns(server),
            Departure::Resign => {
                block_in_place(|| instance.suspend());
                return leaving;
            }
        }
    }
}

/// Waits until each worker has run a whole turn, which is the one after its current one.
fn finish_turns(server: &Server) {
    let deadline = Instant::now() + Duration::from_millis(STEP_DOWN_MS);
    for _ in 0..2 {
        let left = deadline.saturating_duration_since(Instant::now());
        block_in_place(|| server.await_commands(left));
    }
}

//! Carries out the actions of a [`StepDown`].

use crate::node::CommandPause;
use crate::node::Node;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::base::machine::uptime_ms;
use tandem_link::quorum::{Departure, STEP_DOWN_MS, StepDown};
use tokio::task::block_in_place;
use tokio::time::timeout;

/// New commands and new clients of the `rw-port` wait until this is dropped.
pub struct Leaving {
    node: Arc<dyn Node>,
    pause: Option<CommandPause>,
}

impl Drop for Leaving {
    fn drop(&mut self) {
        self.node.instance().routing.set_leaving(false);
        self.node.wake_workers();
    }
}

/// Stops writing and leading. The stored role does not change.
pub async fn step_down(node: &Arc<dyn Node>) -> Leaving {
    let instance = &**node.instance();
    let quorum = &instance.quorum;
    let store = &instance.store;
    let mut progress = StepDown::begin(instance.routing.has_clients() && instance.is_writable());
    instance.routing.set_leaving(true);
    let mut leaving = Leaving {
        node: Arc::clone(node),
        pause: None,
    };
    loop {
        match block_in_place(|| progress.step(quorum, store, instance.is_writable(), uptime_ms())) {
            Departure::CloseClients => node.review_rw_clients(),
            Departure::Wait(until_ms) => {
                node.instance().announce_log();
                let left = Duration::from_millis(until_ms.saturating_sub(uptime_ms()));
                let is_decided = || progress.is_decided(quorum, store);
                drop(timeout(left, instance.logs.readable.until(is_decided)).await);
            }
            Departure::StopWriting => {
                leaving.pause = Some(Arc::clone(node).pause_data());
                finish_turns(&**node);
                block_in_place(|| instance.role.stop_writing(instance));
            }
            Departure::Answer => finish_turns(&**node),
            Departure::Resign => {
                block_in_place(|| instance.suspend());
                return leaving;
            }
        }
    }
}

/// Waits until each worker has run a whole turn, which is the one after its current one.
fn finish_turns(node: &dyn Node) {
    let deadline = Instant::now() + Duration::from_millis(STEP_DOWN_MS);
    for _ in 0..2 {
        let left = deadline.saturating_duration_since(Instant::now());
        block_in_place(|| node.await_commands(left));
    }
}

//! Lets a command in quorum mode wait until a majority has what it has read or written, before it goes on.

use super::context::Context;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::machine::uptime_ms;
use tandem_link::quorum::{BEACON_PERIOD_MS, Barrier, Gate, Passage};
use tokio::time::timeout;

/// Returns the condition under which the data of this moment is committed; `None` in Async mode.
pub(super) fn barrier(context: &Context<'_>) -> Option<Barrier> {
    let instance = &context.server.instance;
    let begin = || Barrier::new(&instance.store, context.turn.quorum.generation, uptime_ms());
    instance.quorum.is_member().then(begin)
}

/// Waits until a barrier is open or void, or the majority is lost.
pub(super) async fn passage(instance: &Instance, barrier: &Barrier) -> Passage {
    let passage = || barrier.passage(&instance.quorum, &instance.store);
    while passage() == Passage::Pending && instance.gate() != Gate::Shut {
        let decided = instance
            .logs
            .readable
            .until(|| passage() != Passage::Pending);
        // Nothing announces the loss of the majority.
        drop(timeout(Duration::from_millis(BEACON_PERIOD_MS), decided).await);
    }
    passage()
}

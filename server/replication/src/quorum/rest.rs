//! The task in which a leader begins and ends the [`Rest`] of its group, and a voter stores what follows from that.

use crate::node::Node;
use std::sync::Arc;
use std::time::Duration;
use tandem_config::AppendFsync;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::base::machine::uptime_ms;
use tandem_link::quorum::{BEACON_PERIOD_MS, Rest};
use tokio::task::block_in_place;
use tokio::time::sleep;

/// Pause on an instance outside of quorum mode, and after a failure.
const PAUSE: Duration = Duration::from_millis(500);

/// Runs until the server stops.
pub async fn run(node: Arc<dyn Node>) {
    let instance = &**node.instance();
    let quorum = &instance.quorum;
    let warnings = LogLimiter::new();
    let mut rest = Rest::new(uptime_ms());
    loop {
        let may_rest =
            quorum.is_established() && instance.config.read().fsync_policy() != AppendFsync::No;
        let mut pause = Duration::from_millis(BEACON_PERIOD_MS);
        if !may_rest {
            rest = Rest::new(uptime_ms());
        }
        if !quorum.is_member() {
            pause = PAUSE;
        }
        let is_resting = rest.review(&instance.store, uptime_ms());
        if quorum.is_due_to_rest(is_resting) || quorum.is_exposure_due() {
            let store = || {
                quorum.set_resting(&instance.store, is_resting)?;
                quorum.settle_exposure(&instance.store)
            };
            if let Err(error) = block_in_place(|| instance.elections.watch_disk(store)) {
                pause = PAUSE;
                if let Some(omitted) = warnings.admit() {
                    tracing::warn!(%error, omitted, "failed to store whether all writes are synced");
                }
            }
        }
        sleep(pause).await;
    }
}

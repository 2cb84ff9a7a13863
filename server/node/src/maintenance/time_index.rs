//! The thread that completes the index by time after an upgrade or a large full resync.

use std::time::{Duration, Instant};

use tandem_store::background::lower_priority;

use crate::state::server::Server;

/// Pause while no database has a step to run.
const PAUSE: Duration = Duration::from_secs(1);
/// Shortest pause between two steps of a database, in which its checkpoints can begin.
const STEP_PAUSE_MIN: Duration = Duration::from_millis(150);
/// Pause after a step has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Runs until the server stops, which waits for at most one step. Rests for at least half of the time.
pub(crate) fn run(server: &Server) {
    lower_priority();
    let mut pause = STEP_PAUSE_MIN;
    while server.upkeep.sleep(pause) {
        let begun = Instant::now();
        pause = PAUSE;
        for database in server.instance.store.opened() {
            if server.upkeep.is_stopped() {
                return;
            }
            if database.has_backlog_of_runs() {
                continue;
            }
            match database.index_step() {
                Ok(true) => pause = STEP_PAUSE_MIN.max(begun.elapsed()),
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        database = database.number.0,
                        "failed to index stored keys by their expiry, retrying"
                    );
                    pause = RETRY_PAUSE;
                }
            }
        }
    }
}

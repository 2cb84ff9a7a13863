//! The thread that compacts the trees. The databases take turns, one step at a time.

use std::time::Duration;

use tandem_store::background::lower_priority;

use crate::state::server::Server;
use tandem_instance::base::background::Task;

/// Pause while no database has a step to run.
const PAUSE: Duration = Duration::from_millis(100);

/// Runs until the server stops, which waits for at most one step.
pub(crate) fn run(server: &Server) {
    lower_priority();
    let mut pause = PAUSE;
    while server.upkeep.sleep(pause) {
        pause = PAUSE;
        let Some(_step) = server.instance.work(Task::Compaction).begin() else {
            continue;
        };
        for database in server.instance.store.opened() {
            if server.upkeep.is_stopped() {
                return;
            }
            match database.compact_step() {
                Ok(true) => pause = Duration::ZERO,
                Ok(false) => {}
                Err(error) => {
                    // The tree logs its damage and its stalls.
                    let error = &error as &dyn std::error::Error;
                    tracing::debug!(error, database = database.number.0, "compaction failed");
                }
            }
        }
    }
}

//! The thread that saves the journal of conflicts between checkpoints.

use crate::state::server::Server;
use std::time::Duration;

/// Interval between saves. After a crash, the log and the linked instances provide the newer entries.
const PERIOD: Duration = Duration::from_secs(5);

/// Runs until stopped.
pub(crate) fn run(server: &Server) {
    while server.upkeep.sleep(PERIOD) {
        server.instance.store.conflicts().save();
    }
}

//! The thread that prunes the journal of conflicts, and saves it between checkpoints.

use super::conflict_values::ConflictValues;
use crate::state::server::Server;
use std::time::{Duration, Instant};

/// Interval at which the values of removed keys are looked for.
const PERIOD: Duration = Duration::from_secs(1);
/// Interval between saves. After a crash, the log and the linked instances provide the newer entries.
const PERIOD_SAVE: Duration = Duration::from_secs(5);

/// Runs until stopped.
pub(crate) fn run(server: &Server) {
    let mut values = ConflictValues::default();
    let mut saved_at = Instant::now();
    loop {
        if values.prune(&server.instance) || saved_at.elapsed() >= PERIOD_SAVE {
            server.instance.store.conflicts().save();
            saved_at = Instant::now();
        }
        if !server.upkeep.sleep(PERIOD) {
            return;
        }
    }
}

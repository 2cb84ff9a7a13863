//! The thread on which a replica prepares the merges of its primary.

use std::time::Duration;

use tandem_instance::base::background::Task;

use crate::state::server::Server;

/// Pause while no merge is being repeated.
const IDLE_PAUSE: Duration = Duration::from_millis(100);
/// Pause while the merges have caught up with the log.
const PAUSE: Duration = Duration::from_millis(2);

/// Runs until the server stops, which waits for at most one step.
///
/// It keeps the usual priority, because the primary waits for it, and writers are slowed if it falls behind.
pub(crate) fn run(server: &Server) {
    let merges = || server.links().map(|links| &links.shared.endpoint.merges);
    let mut pause = IDLE_PAUSE;
    while server.upkeep.sleep(pause) {
        pause = match merges() {
            Some(merges) if !merges.is_empty() => {
                let step = server.instance.work(Task::Merge).begin();
                if step.is_some() && merges.prepare() {
                    Duration::ZERO
                } else {
                    PAUSE
                }
            }
            _ => IDLE_PAUSE,
        };
    }
    if let Some(merges) = merges() {
        merges.cancel_all();
    }
}

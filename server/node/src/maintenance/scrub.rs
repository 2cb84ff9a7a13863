//! The thread that verifies all files again and again, at `scrub-rate`.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use tandem_store::background::lower_priority;

use crate::state::server::Server;

/// Shortest pause before each pass.
const PAUSE: Duration = Duration::from_secs(5);
/// Length of a pause relative to the pass before it.
const REST_FACTOR: u32 = 3;

/// Runs until the server stops.
pub(crate) fn run(server: &Server) {
    lower_priority();
    let instance = &server.instance;
    let mut pace = |bytes: usize| {
        let rate = instance.config.read().scrub_rate;
        let share = (bytes as u64 * 1_000_000).checked_div(rate);
        if share.is_some_and(|micros| server.upkeep.sleep(Duration::from_micros(micros))) {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    };
    let mut begun = Instant::now();
    while server
        .upkeep
        .sleep(PAUSE.max(begun.elapsed() * REST_FACTOR))
    {
        begun = Instant::now();
        if let Err(error) = instance.mend_files() {
            let error = &error as &dyn std::error::Error;
            tracing::debug!(error, "failed to write a damaged file again");
        }
        for database in instance.store.opened() {
            if pace(0).is_continue()
                && let Err(error) = database.scrub(&mut pace)
            {
                // Damage is logged where it is found.
                let error = &error as &dyn std::error::Error;
                tracing::debug!(error, database = database.number, "scrub failed");
            }
        }
    }
}

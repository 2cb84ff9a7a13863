//! Collects the observations of a resource without blocking.
//!
//! A separate task probes each instance, so a slow instance delays no other. `observe` takes the latest answers and
//! converts instants to ages.

mod probe;
mod tracker;

use std::collections::BTreeMap;

use tandem_plan::Observed;

use crate::runtime::Runtime;

pub use probe::{Prober, ask_once};
pub use tracker::Tracker;

/// Returns the current observations.
pub async fn observe<R: Runtime>(runtime: &R, tracker: &Tracker) -> Result<Observed, R::Error> {
    let claims = runtime.claims().await?;
    let instances: BTreeMap<_, _> = runtime
        .instances()
        .into_iter()
        .map(|(name, seen)| {
            let observation = tracker.observation(&name, &seen);
            (name, observation)
        })
        .collect();
    let mut observed = Observed {
        instances,
        claims,
        services: runtime.services(),
        attempts: tracker.attempts(),
        requests: runtime.requests(),
        retained: runtime.retained(),
        unmerged: runtime.unmerged(),
        since_routed_ms: runtime.since_routed_ms(),
        since_slot_routed_ms: runtime.since_slot_routed_ms(),
        obstacles: runtime.obstacles(),
        room: runtime.room(),
        shard_groups: runtime.shard_groups(),
        is_filled_remotely: runtime.is_filled_remotely(),
    };
    observed.forget_former_successors();
    Ok(observed)
}

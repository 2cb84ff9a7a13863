//! Tracks the instances to which nodes may route clients: current and recent targets of Services.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tandem_api::InstanceName;

/// A node that has lost the API server retries after at most 30 s, or 60 s with jitter (the reflector's backoff in
/// client-go). Until then it routes clients to old targets.
const NODES_LATE_MAX: Duration = Duration::from_mins(1);

/// The last time that each instance was the target of a Service.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    seen: Mutex<BTreeMap<InstanceName, Instant>>,
}

impl Routes {
    /// Records the current targets. Returns all instances that clients may reach, with the milliseconds since each was
    /// a target.
    pub(crate) fn note(
        &self,
        targets: impl Iterator<Item = InstanceName>,
    ) -> BTreeMap<InstanceName, u64> {
        let now = Instant::now();
        let mut seen = self.seen.lock();
        seen.extend(targets.map(|target| (target, now)));
        seen.retain(|_, at| now.duration_since(*at) < NODES_LATE_MAX);
        let since = |at: &Instant| now.duration_since(*at).as_millis() as u64;
        seen.iter()
            .map(|(name, at)| (name.clone(), since(at)))
            .collect()
    }
}

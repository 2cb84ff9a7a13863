//! Intervals of the election that the leader and the standbys share.

use std::time::Duration;

/// Time without renewal after which a standby takes over, even if the leader answers probes. The control plane uses
/// the same value: replacing a leader adds load to an API server that is already slow.
pub(super) const DURATION: Duration = Duration::from_secs(15);
/// Interval between renewals.
pub(super) const RENEW: Duration = Duration::from_secs(2);

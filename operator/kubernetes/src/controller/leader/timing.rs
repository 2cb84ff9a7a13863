//! The intervals of the election that both sides go by.

use std::time::Duration;

/// Time without renewal after which a standby takes over, even if the leader answers probes. The control plane uses
/// the same value: replacing a leader adds load to an API server that is already slow.
pub(super) const DURATION: Duration = Duration::from_secs(15);
/// Distance of renewals.
pub(super) const RENEW: Duration = Duration::from_secs(2);

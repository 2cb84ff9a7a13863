//! Reports that a resource has too few replicas for the quorum mode that it would have by default.

use super::specification::Fleet;
use super::state::GroupState;
use crate::events::{Event, Reason};
use crate::obstacle::{Obstacle, ObstacleKind};

const MESSAGE: &str = "With fewer than two replicas, sync.mode defaults to Async, so a failure can lose \
    acknowledged writes. Raise replicas to 2, or set sync.mode to confirm the choice.";

/// Returns the entry for the status, which stays until the user has chosen.
pub(super) fn obstacle(fleet: &Fleet) -> Option<Obstacle> {
    fleet.is_async_by_default.then(|| Obstacle {
        kind: ObstacleKind::AsyncByDefault,
        message: MESSAGE.into(),
        cuts_off: false,
    })
}

/// Returns the event for the claim with which a scale-down ends quorum mode.
pub(super) fn warning(fleet: &Fleet, group: &GroupState<'_>) -> Option<Event> {
    let next = &group.decision.claim.as_ref()?.claim;
    let ends_quorum = group.claim?.electorate.is_some() && next.electorate.is_none();
    (ends_quorum && fleet.is_async_by_default).then(|| Event::new(Reason::QuorumModeEnded, MESSAGE))
}

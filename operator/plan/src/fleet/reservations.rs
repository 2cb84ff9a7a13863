//! Reservations in the logs of primaries. Reports each group or replica that will need a full resync, before
//! it returns.

use super::state::GroupState;
use crate::observed::Observed;
use crate::outcome::Waiting;
use crate::timing::Timing;

/// Reports the absent receivers for which the primary no longer keeps log.
pub(super) fn lost_reservations(
    group: &GroupState<'_>,
    groups: &[GroupState<'_>],
    observed: &Observed,
    timing: &Timing,
) -> Vec<Waiting> {
    let Some(primary) = group.decision.state.serving() else {
        return Vec::new();
    };
    let status = observed.fresh_status(primary, timing);
    let reservations = status.iter().flat_map(|status| &status.reservations);
    let lost = reservations.filter(|one| one.needs_full_resync && one.away_ms.is_some());
    lost.map(|one| {
        let is_owner =
            |group: &&GroupState<'_>| one.owner == format!("member:{}", group.spec.server_id);
        let what = match groups.iter().find(is_owner) {
            Some(group) => format!("the return of group {}", group.spec.name),
            None => format!("the return of {}", one.owner),
        };
        let why =
            format!("{primary} no longer keeps log for it; when it is back it needs a full resync");
        Waiting::new(what, why)
    })
    .collect()
}

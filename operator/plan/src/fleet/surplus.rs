//! Decides when a scale-down stops an instance. Its volume is kept, and a scale-up uses it again.

use tandem_api::InstanceName;
use tandem_proto::Epoch;
use tandem_proto::status::{InstanceStatus, LinkKind};

use super::healing::{intact_primary, lost_node};
use super::specification::Fleet;
use super::state::GroupState;
use crate::claim::Claim;
use crate::group::has_merged;
use crate::observed::{InstanceObservation, Observed};
use crate::outcome::Waiting;
use crate::reach::is_out_of_reach;
use crate::step::Step;

/// Returns the steps that stop the instances beyond the number of replicas.
pub(super) fn stop_surplus(
    fleet: &Fleet,
    group: &GroupState<'_>,
    observed: &Observed,
    waits_for: &mut Vec<Waiting>,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for name in &group.unwanted {
        let Some(seen) = observed.instances.get(name) else {
            continue;
        };
        let keeps_crashing = seen.placement.restarts_itself && seen.placement.trouble.is_some();
        if seen.is_gone() && !keeps_crashing {
            continue;
        }
        match why_needed(fleet, group, name, seen, observed) {
            Some(why) => waits_for.push(Waiting::new(format!("the removal of {name}"), why)),
            None => steps.push(Step::Stop {
                instance: name.clone(),
            }),
        }
    }
    steps
}

/// Returns why a surplus instance is not stopped now.
fn why_needed(
    fleet: &Fleet,
    group: &GroupState<'_>,
    name: &InstanceName,
    seen: &InstanceObservation,
    observed: &Observed,
) -> Option<&'static str> {
    const HAS_WRITES: &str = "its group has not received all of its writes yet";
    let electorate = group.claim.and_then(|claim| claim.electorate.as_ref());
    if electorate.is_some_and(|it| it.seats.contains_key(name) || !it.earlier.is_empty()) {
        return Some("the other voters do not have a majority without it yet");
    }
    if is_out_of_reach(name, observed, &fleet.timing) {
        return Some("it works, and the operator cannot see whether it has handed over its writes");
    }
    if group.decision.state.serving().is_none() {
        return Some(HAS_WRITES);
    }
    // A lost node never confirms a deletion, so a second stop forces it.
    if seen.placement.terminating && lost_node(fleet, name, observed).is_none() {
        return Some("it is being deleted");
    }
    let status = seen.fresh_status(&fleet.timing)?;
    // An instance that has voted has handed over its writes from Async mode, and the voters have all later ones.
    let has_voted = electorate.is_some() && status.ballot().synced.epoch > Epoch::NONE;
    let is_done = has_voted
        || group.decision.followers.contains(name)
        || has_nothing_to_send(fleet, group, status, observed);
    (!is_done).then_some(HAS_WRITES)
}

/// Whether the primary will get no further write from a replica that does not follow it.
///
/// That is so if it has them all. A replica can also hold writes that it cannot send, such as those behind damage in
/// its log. They stay on its volume once both instances have run in their roles for `replaceLostAfterMs`.
fn has_nothing_to_send(
    fleet: &Fleet,
    group: &GroupState<'_>,
    replica: &InstanceStatus,
    observed: &Observed,
) -> bool {
    let Some((primary, claim)) = intact_primary(fleet, group, observed).zip(group.claim) else {
        return false;
    };
    if replica.role.is_primary() {
        return false;
    }
    // This includes the current epoch, whose last records the primary may have lost in a restart.
    if has_merged(primary, replica, group.spec.server_id, claim.epoch.next()) {
        return true;
    }
    let mut receivers = replica.receivers.iter();
    let is_sending = receivers.any(|it| it.kind == LinkKind::Handover);
    let tried_ms = serving_ms(primary, claim).min(replica.uptime_ms);
    !is_sending && replica.epoch >= claim.epoch && fleet.timing.is_replacement_due(tried_ms)
}

/// Whether a group still keeps metadata for the volumes that a scale-down has left.
///
/// Such a volume can only have writes from before the primary began to serve. The group waits for them as long as for
/// those of a lost node. If it waited for good, it could never forget a replaced volume.
pub(super) fn awaits_stopped(fleet: &Fleet, group: &GroupState<'_>, observed: &Observed) -> bool {
    let serving = intact_primary(fleet, group, observed).zip(group.claim);
    serving
        .is_none_or(|(primary, claim)| !fleet.timing.is_replacement_due(serving_ms(primary, claim)))
}

/// Returns the time since the last promotion or restart of a primary.
fn serving_ms(primary: &InstanceStatus, claim: &Claim) -> u64 {
    let promoted_ms = primary.now_ms.saturating_sub(claim.at_ms);
    promoted_ms.min(primary.uptime_ms)
}

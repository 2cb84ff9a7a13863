//! Decides whether the hub is in quorum mode, in which it replaces its primary without the operator.
//!
//! ```text
//! Async ── all instances can vote, and have caught up ──▶ Quorum ── no majority can vote ──▶ Async
//! ```
//!
//! A member must wait for its majority, which may hold the only copy of an acknowledged write. The hub need not, because
//! it only relays what the members hold. So one of its instances is enough while the operator runs.

use tandem_api::InstanceName;
use tandem_proto::InstanceId;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, LinkStatus};

use crate::claim::Claim;
use crate::electorate::Electorate;
use crate::fleet::{Fleet, GroupKind, GroupSpec};
use crate::observed::{InstanceObservation, Observed};
use crate::timing::Timing;

/// Returns the fleet with its hub in Async mode, unless the hub can work as a quorum.
pub(super) fn with_hub_mode(mut fleet: Fleet, observed: &Observed, now_ms: u64) -> Fleet {
    let hub = fleet.hub().and_then(|index| fleet.groups.get(index));
    let is_quorum = hub.is_some_and(|it| it.is_quorum && can_work(&fleet, it, observed, now_ms));
    for group in &mut fleet.groups {
        if group.kind == GroupKind::Hub {
            group.is_quorum = is_quorum;
        }
    }
    fleet
}

fn can_work(fleet: &Fleet, hub: &GroupSpec, observed: &Observed, now_ms: u64) -> bool {
    let timing = &fleet.timing;
    let claim = observed.claims.get(&hub.name);
    if let Some(claim) = claim
        && let Some(electorate) = &claim.electorate
    {
        return fleet.maintenance.hibernate
            || keeps_majority(claim, electorate, observed, timing, now_ms);
    }
    let instances = fleet.instances(hub, claim);
    instances
        .iter()
        .all(|name| can_vote(name, observed, timing))
}

/// Whether the voters may have a majority. The primary vouches for those that do not answer the operator.
///
/// A wrong `false` while the primary is silent changes nothing, because a failover still needs its witnesses.
fn keeps_majority(
    claim: &Claim,
    electorate: &Electorate,
    observed: &Observed,
    timing: &Timing,
    now_ms: u64,
) -> bool {
    let names = observed.instances.keys();
    let answers: Vec<(&InstanceName, &InstanceStatus)> = names
        .filter(|name| name.group() == claim.instance.group())
        .filter_map(|name| Some((name, observed.fresh_status(name, timing)?)))
        .collect();
    let answer_of = |id: &InstanceId| answers.iter().find(|(_, it)| it.instance_id == *id);
    let do_all_answer = electorate.seats.values().all(|id| answer_of(id).is_some());
    let claim_age_ms = now_ms.saturating_sub(claim.at_ms);
    let election_ms_max = timing.promotion_timeout_ms + timing.failover_cooldown_ms;
    let counts = |id: &InstanceId| {
        let Some((name, status)) = answer_of(id) else {
            let mut leaders = answers.iter().filter_map(|(_, it)| it.leader());
            let seen = electorate
                .name_of(id)
                .and_then(|it| observed.instances.get(it));
            return leaders.any(|it| it.in_sync.contains(id))
                || seen.is_some_and(|it| is_merely_unasked(it, id));
        };
        let is_stuck = status.quorum.as_ref().is_some_and(|it| {
            (it.is_doubtful && !do_all_answer) || it.unheard_ms.min(claim_age_ms) >= election_ms_max
        });
        can_vote(name, observed, timing) && !is_stuck
    };
    answers.is_empty() || electorate.voters().has_majorities(counts)
}

/// Whether a voter has answered its last probe. If that is long ago, the operator is slow, and not the voter.
fn is_merely_unasked(seen: &InstanceObservation, id: &InstanceId) -> bool {
    seen.missed_probes == 0
        && !seen.is_gone()
        && seen.has_answered()
        && seen
            .last_status()
            .is_some_and(|it| it.instance_id == *id && it.eligible)
}

/// Whether an instance answers, has all data, and can store further records.
fn can_vote(name: &InstanceName, observed: &Observed, timing: &Timing) -> bool {
    let Some(seen) = observed.instances.get(name) else {
        return false;
    };
    let is_refill =
        |link: &LinkStatus| link.kind == LinkKind::Replica && link.state == LinkState::FullResync;
    seen.fresh_status(timing).is_some_and(|status| {
        let can_store = !status.poisoned && !status.volume_full && !seen.has_hung_disk(timing);
        status.eligible && can_store && !status.links.iter().any(is_refill)
    })
}

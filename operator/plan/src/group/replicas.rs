//! Keeps the other instances of a group replicating from its primary.

use tandem_api::InstanceName;
use tandem_proto::status::quorum::Charter;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState};

use super::decision::{Clock, Decision, Group};
use super::failover::promote_again;
use super::merged::merged_followers;
use super::voters::{first_seats, reconcile_voters, wants_other_mode};
use crate::claim::Claim;
use crate::detection::Cause;
use crate::election::total_records;
use crate::observed::{Observed, link_to, promised};
use crate::outcome::Waiting;
use crate::restart;
use crate::state::State;
use crate::step::Step;
use crate::timing::BOOT_TIMEOUT_FACTOR;

/// Decides for a group whose holder is the primary. A change of mode promotes it again.
pub(super) fn serve(
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Decision {
    let mut decision = reconcile_replicas(group, claim, observed, clock);
    let (electorate, cause) = if wants_other_mode(group, claim, &mut decision, observed, clock) {
        (
            group.is_quorum.then(|| first_seats(group, observed, clock)),
            Cause::ModeChanged,
        )
    } else if shuts_out_an_instance(group, claim, observed, clock)
        || is_overridden(claim, observed, clock)
    {
        (claim.electorate.clone(), Cause::EpochUsed)
    } else {
        return decision;
    };
    promote_again(
        group,
        claim,
        &claim.instance,
        electorate.as_ref(),
        cause,
        observed,
        clock,
    )
}

/// Whether an instance has promised a later epoch in an election, so that it cannot follow the holder of the claim.
fn has_moved_on(status: &InstanceStatus, claim: &Claim) -> bool {
    status.charter().is_some() && promised(status).epoch > claim.epoch
}

/// Whether the primary needs a new epoch for such an instance. Under a binding charter, it stands again by itself.
fn shuts_out_an_instance(
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> bool {
    let primary = observed.fresh_status(&claim.instance, clock.timing);
    let charter = primary.and_then(InstanceStatus::charter);
    let mut statuses = observed.fresh_statuses(group.desired, clock.timing);
    !charter.is_some_and(Charter::is_binding) && statuses.any(|it| has_moved_on(it, claim))
}

/// Whether a promotion to Async mode has ended the elections without replacing the leader, which cannot issue a charter
/// until it has a later epoch.
fn is_overridden(claim: &Claim, observed: &Observed, clock: Clock<'_>) -> bool {
    let primary = observed.fresh_status(&claim.instance, clock.timing);
    primary.is_some_and(|it| {
        let has_majority = it.leader().is_some_and(|leader| !leader.has_lost_majority);
        has_majority && it.dissolved_epoch() > claim.epoch
    })
}

/// Points all reachable replicas at the primary, and fences any former primary.
pub(super) fn reconcile_replicas(
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Decision {
    let primary = &claim.instance;
    let mut decision = Decision::in_state(State::Serving {
        primary: primary.clone(),
        epoch: claim.epoch,
    });
    // The primary may have been elected after a scale-down had taken its seat.
    let mut streaming = vec![primary.clone()];
    for name in group.instances.iter().filter(|name| *name != primary) {
        let Some(status) = observed.fresh_status(name, clock.timing) else {
            continue;
        };
        if has_moved_on(status, claim) {
            // The answer of the primary may predate an election, which a step must not disturb.
            decision.not_following.push(name.clone());
            let what = format!("{name} to follow {primary}");
            decision
                .waits_for
                .push(Waiting::new(what, "it has voted in a later epoch"));
            continue;
        }
        if status.role.is_primary() {
            decision.not_following.push(name.clone());
            let fence = Step::Fence {
                instance: name.clone(),
                epoch: claim.epoch,
                primary: primary.clone(),
            };
            decision.disruptive.get_or_insert(fence);
            continue;
        }
        let mut state = replica_state(status, claim, observed);
        if matches!(state, ReplicaState::Streaming) {
            streaming.push(name.clone());
            let must_vote = claim.electorate.is_some() && group.desired.contains(name);
            if must_vote && status.ballot().synced.epoch < claim.epoch {
                state = ReplicaState::CatchingUp("it does not vote yet".into());
            }
            let stalled_ms = stalled_ms(status, primary, observed, clock);
            let is_hung = observed
                .instances
                .get(name)
                .is_some_and(|it| it.has_hung_disk(clock.timing));
            if status.damage.is_some() {
                state = ReplicaState::CatchingUp(
                    "a data file is damaged, and it waits for a full resync".into(),
                );
            } else if status
                .quorum
                .as_ref()
                .is_some_and(|it| it.is_doubtful && it.restored.is_some())
            {
                state = ReplicaState::CatchingUp("its volume is an older copy".into());
            } else if !status.is_complete() {
                state = ReplicaState::CatchingUp("its data is incomplete".into());
            } else if is_hung || stalled_ms >= clock.timing.link_silent_ms() {
                state = ReplicaState::CatchingUp("it stores no records".into());
            }
            if decision.disruptive.is_none() && group.desired.contains(name) {
                decision.disruptive = restart_stalled(name, primary, observed, clock);
            }
        }
        match state {
            ReplicaState::Streaming => decision.followers.push(name.clone()),
            ReplicaState::CatchingUp(why) => {
                decision.not_following.push(name.clone());
                decision
                    .waits_for
                    .push(Waiting::new(format!("{name} to follow {primary}"), why));
            }
            ReplicaState::NeedsRepointing => {
                decision.not_following.push(name.clone());
                decision.repairs.push(Step::Follow {
                    instance: name.clone(),
                    epoch: claim.epoch,
                    primary: primary.clone(),
                });
            }
        }
    }
    reconcile_voters(group, claim, &streaming, &mut decision, observed, clock);
    decision.merged = merged_followers(group, &decision, observed, clock);
    decision
}

/// Restarts a replica that its primary has long reported as stalled, if its own status confirms that.
fn restart_stalled(
    name: &InstanceName,
    primary: &InstanceName,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Step> {
    let seen = observed.instances.get(name)?;
    let status = seen.fresh_status(clock.timing)?;
    let stalled_ms = stalled_ms(status, primary, observed, clock);
    if stalled_ms < clock.timing.restart_hung_ms * BOOT_TIMEOUT_FACTOR || status.volume_full {
        return None;
    }
    let source = observed.fresh_status(primary, clock.timing)?;
    let is_confirmed =
        total_records(status) < total_records(source) || seen.has_hung_disk(clock.timing);
    let objection = restart::objection(name, Some(primary), observed, clock.timing);
    (is_confirmed && objection.is_none()).then(|| Step::Restart {
        instance: name.clone(),
        reason: format!("no record applied for {stalled_ms} ms"),
    })
}

/// Returns for how long a replica has taken in none of the records that the primary has for it.
fn stalled_ms(
    replica: &InstanceStatus,
    primary: &InstanceName,
    observed: &Observed,
    clock: Clock<'_>,
) -> u64 {
    let primary = observed.fresh_status(primary, clock.timing);
    let links = primary.iter().flat_map(|it| &it.receivers);
    let links =
        links.filter(|it| it.kind == LinkKind::Replica && it.instance_id == replica.instance_id);
    links.map(|it| it.stalled_ms).min().unwrap_or(0)
}

enum ReplicaState {
    Streaming,
    CatchingUp(String),
    NeedsRepointing,
}

fn replica_state(status: &InstanceStatus, claim: &Claim, observed: &Observed) -> ReplicaState {
    let Some(primary) = observed.instances.get(&claim.instance) else {
        return ReplicaState::NeedsRepointing;
    };
    let Some(link) = link_to(status, LinkKind::Replica, primary) else {
        return ReplicaState::NeedsRepointing;
    };
    if status.epoch < claim.epoch {
        return ReplicaState::NeedsRepointing;
    }
    match link.state {
        LinkState::Streaming => ReplicaState::Streaming,
        LinkState::Connecting => ReplicaState::CatchingUp(if link.reason.is_empty() {
            "it is connecting".into()
        } else {
            link.reason.clone()
        }),
        LinkState::FullResync => ReplicaState::CatchingUp("a full resync is running".into()),
        LinkState::LostPlace | LinkState::Refused => ReplicaState::NeedsRepointing,
    }
}

//! Keeps the other instances of a group replicating from its primary.

use tandem_proto::status::{InstanceStatus, LinkKind, LinkState};

use super::decision::{Clock, Decision, Group};
use super::merged::merged_followers;
use super::voters::reconcile_voters;
use crate::claim::Claim;
use crate::observed::{Observed, is_writer, link_to};
use crate::outcome::Waiting;
use crate::state::State;
use crate::step::Step;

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
        if is_writer(status.role) {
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
    reconcile_voters(group, (claim, &streaming), &mut decision, observed, clock);
    decision.merged = merged_followers(group, &decision, observed, clock);
    decision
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
    let Some(link) = link_to(status, LinkKind::Replica, &primary.address) else {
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

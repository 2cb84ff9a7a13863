//! The driver: decides the roles of each group, then plans the rollout, switchovers, Services, steps, events and
//! status.

use std::collections::BTreeMap;

use tandem_api::condition::Condition;
use tandem_api::{InstanceName, ServiceName};

use super::archive;
use super::drain::{ClientDrain, client_drain};
use super::joining::hold_back_clients;
use super::maintenance::{mark_fenced, unknown_fences};
use super::moves;
use super::requests::{RequestOutcomes, answer_requests};
use super::rollout::Rollout;
use super::rollout::plan_rollout;
use super::rw;
use super::services::{plan_services, service_events, without_stand_ins};
use super::specification::Fleet;
use super::state::{GroupState, StepDown, StepDownAction, decide_groups};
use super::status::build;
use super::status_input::StatusInput;
use super::steps::{FleetActions, GroupSteps, plan_group, resyncs_from_peer};
use super::switchovers::plan_switchovers;
use super::sync_mode;
use super::too_old;
use crate::claim::Claim;
use crate::detection::Cause;
use crate::events::{Event, Reason};
use crate::failover_start::{FailoverKind, FailoverStart};
use crate::group::Clock;
use crate::group::explain;
use crate::observed::Observed;
use crate::outcome::{DesiredInstance, FleetPlan, GroupPlan, Waiting};
use crate::reach::Reach;
use crate::report::FailoverReport;
use crate::step::Step;
use crate::suffix::SUFFIX_RW;

/// Time until the next reconcile if the plan waits for nothing.
const IDLE_MS: u64 = 1000;

/// Plans one reconcile. `previous` are the last published conditions; `now_ms` is Unix time.
pub fn plan(fleet: &Fleet, observed: &Observed, previous: &[Condition], now_ms: u64) -> FleetPlan {
    let fleet = fleet.with_volume_ids(&observed.retained);
    let observed = mark_fenced(&fleet, observed);
    let old = too_old::instances(&observed);
    if old.is_empty() {
        return plan_fleet(&fleet, &observed, previous, now_ms);
    }
    let mut fleet = fleet.into_owned();
    fleet.pause = true;
    too_old::halt(
        plan_fleet(&fleet, &observed, previous, now_ms),
        &old,
        previous,
        now_ms,
    )
}

fn plan_fleet(
    fleet: &Fleet,
    observed: &Observed,
    previous: &[Condition],
    now_ms: u64,
) -> FleetPlan {
    let clock = Clock {
        timing: &fleet.timing,
        now_ms,
    };
    let mut groups = decide_groups(fleet, observed, clock);
    hold_back_clients(fleet, &mut groups, &without_stand_ins(fleet, observed));
    let mut rollout = plan_rollout(fleet, &groups, observed, now_ms);
    debug_assert!(
        rollout.replace.is_none() || rollout.switch_over.is_none(),
        "a rollout replaces an instance and switches over at once"
    );
    let mut answers = RequestOutcomes::default();
    if !fleet.pause {
        answers = answer_requests(fleet, &mut groups, observed, clock);
        plan_switchovers(fleet, &mut groups, &rollout, observed, clock);
    }
    rollout.replace = next_replacement(fleet, &groups, &rollout, observed, now_ms);
    if let Some(group) = rollout.vacate.and_then(|index| groups.get_mut(index)) {
        let what = "its replacement".into();
        let (cause, next) = (Cause::Outdated { what }, StepDownAction::MoveClients);
        group.step_down(StepDown { cause, next });
    }
    let (mut services, mut shared) = plan_services(fleet, &groups, observed);
    archive::route(fleet, &groups, observed, &mut services, &mut shared);
    let is_ending = archive::plan_end(fleet, &groups, observed, previous, &mut shared);
    let is_restore_settled = archive::is_restore_settled(fleet, &groups, observed);
    let replace = rollout.replace.as_ref();
    let steps = plan_steps(fleet, &groups, observed, replace, &answers, &shared);
    answers.resync_taken(steps.iter().flat_map(|group| &group.steps));
    let mut events = Vec::new();
    let mut waits_for = Vec::new();
    if fleet.pause {
        waits_for.push(Waiting::new(
            "spec.pause to be removed",
            "the resource is paused",
        ));
    } else {
        for state in &groups {
            let earlier = state.decision.earlier_failovers.iter();
            events.extend(earlier.map(|it| failover_event(fleet, state, it, observed, now_ms)));
            events.extend(claim_event(fleet, state, observed, now_ms));
            events.extend(sync_mode::warning(fleet, state));
        }
        events.extend(answers.events);
        events.extend(service_events(fleet, &services, observed));
        events.extend(steps.iter().flat_map(|group| group.events.iter().cloned()));
        waits_for.extend(unknown_fences(fleet, &groups));
        waits_for.extend(rollout.waits_for.iter().cloned());
        waits_for.extend(steps.iter().flat_map(|group| group.waits_for.clone()));
    }
    let services = if fleet.pause {
        observed.services.clone()
    } else {
        services
    };
    let input = StatusInput {
        fleet,
        groups: &groups,
        steps: &steps,
        services: &services,
        rollout: &rollout,
        observed,
        now_ms,
    };
    let mut status = build(&input, &waits_for, previous);
    archive::report(is_ending, previous, &mut status);
    let instances = desired(&groups);
    let explanations = groups
        .iter()
        .map(|group| explain(group.group(), &group.decision, observed, clock))
        .collect();
    let released = released(fleet, &groups, &steps, &services, observed);
    let finished = groups.into_iter().zip(steps).zip(released);
    FleetPlan {
        instances,
        groups: finished
            .map(|((state, steps), released)| finish(fleet, state, steps, released, observed))
            .collect(),
        services,
        rw_ports: rw::ports(fleet, observed),
        status,
        events,
        replies: answers.replies,
        explanations,
        requeue_after_ms: requeue_after_ms(fleet, &waits_for),
        waits_for,
        is_restore_settled,
        reach: Reach::of(observed, &fleet.timing),
        is_halted: false,
    }
}

/// Returns the step of the rollout, or else a move to a free node. Neither runs while a claim changes.
fn next_replacement(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    rollout: &Rollout,
    observed: &Observed,
    now_ms: u64,
) -> Option<Step> {
    if groups.iter().any(|group| group.decision.claim.is_some()) {
        None
    } else if rollout.outdated.is_empty() {
        moves::of_exposed(fleet, groups, observed, now_ms)
    } else {
        rollout.replace.clone()
    }
}

fn requeue_after_ms(fleet: &Fleet, waits_for: &[Waiting]) -> u64 {
    if waits_for.is_empty() {
        IDLE_MS
    } else {
        fleet.timing.probe_interval_ms
    }
}

/// Returns for each group the primary that may be evicted: it has to leave its node, has no replica to switch over to,
/// and its clients have moved to another master.
fn released(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    steps: &[GroupSteps],
    services: &BTreeMap<ServiceName, Vec<InstanceName>>,
    observed: &Observed,
) -> Vec<Vec<InstanceName>> {
    let rw = services.get(&fleet.name.service(SUFFIX_RW));
    let is_paired = steps.iter().all(|group| group.unpaired.is_empty());
    let goes = |name: &InstanceName| {
        let seen = observed.instances.get(name);
        seen.is_some_and(|seen| seen.placement.leaving_reason().is_some())
    };
    let serves = |other: &GroupState<'_>| {
        let peer = other.decision.state.serving();
        peer.is_some_and(|peer| rw.is_some_and(|rw| rw.contains(peer)) && !goes(peer))
    };
    let of = |(index, group): (usize, &GroupState<'_>)| {
        let mut others = groups.iter().enumerate().filter(|(at, _)| *at != index);
        let is_served = others.any(|(_, other)| serves(other));
        let primary = group.decision.state.serving().filter(|name| goes(name));
        primary
            .filter(|_| group.spec.replicas == 0 && is_served && is_paired)
            .filter(|_| client_drain(fleet, groups, index, observed) == ClientDrain::Done)
            .cloned()
            .into_iter()
            .collect()
    };
    groups.iter().enumerate().map(of).collect()
}

/// Plans the steps of all groups. Only one full resync between groups runs at a time, to limit the load.
fn plan_steps(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
    replace: Option<&Step>,
    answers: &RequestOutcomes,
    shared: &[Step],
) -> Vec<GroupSteps> {
    let mut resync_elsewhere = observed.instances.values().any(|seen| {
        seen.fresh_status(&fleet.timing)
            .is_some_and(resyncs_from_peer)
    });
    let mut all = Vec::new();
    for (index, group) in groups.iter().enumerate() {
        let is_own = |step: &&Step| group.participants.contains(step.instance());
        let asked = answers.resync.as_ref().map(|(_, step)| step);
        let actions = FleetActions {
            resync_elsewhere,
            replace: replace.filter(is_own),
            resync: asked.filter(is_own),
            disconnect: group.step_down_cause.is_some()
                && client_drain(fleet, groups, index, observed) == ClientDrain::Connected,
            shared,
        };
        let mut steps = plan_group(fleet, groups, index, observed, actions);
        let begins = |step: &Step| matches!(step, Step::FullResync { .. });
        resync_elsewhere |= steps.steps.iter().any(begins);
        all.push(if fleet.pause {
            // A pause stops failovers, so the voters must learn of it.
            steps
                .steps
                .retain(|step| matches!(step, Step::Prefer { .. }));
            GroupSteps {
                steps: steps.steps,
                unpaired: steps.unpaired,
                ..GroupSteps::default()
            }
        } else {
            steps
        });
    }
    all
}

fn desired(groups: &[GroupState<'_>]) -> Vec<DesiredInstance> {
    groups
        .iter()
        .flat_map(|state| {
            let names = state.instances.iter().chain(&state.voting_surplus);
            names.map(|name| DesiredInstance {
                name: name.clone(),
                group: state.spec.name.clone(),
                server_id: state.spec.server_id,
            })
        })
        .collect()
}

fn finish(
    fleet: &Fleet,
    state: GroupState<'_>,
    steps: GroupSteps,
    released: Vec<InstanceName>,
    observed: &Observed,
) -> GroupPlan {
    let (decision, pause) = (state.decision, fleet.pause);
    let volumes = observed
        .fresh_statuses(&state.instances, &fleet.timing)
        .filter_map(|it| it.volume);
    let short = volumes.filter(|it| it.free_bytes < it.total_bytes / 4);
    let plan = GroupPlan {
        group: state.spec.name.clone(),
        server_id: state.spec.server_id,
        state: decision.state,
        claim: decision.claim.filter(|_| !pause),
        failover: decision.failover.filter(|_| !pause),
        earlier_failovers: decision.earlier_failovers,
        recorded_election: decision.recorded_election,
        steps: steps.steps,
        followers: decision.followers,
        merged: decision.merged,
        not_following: decision.not_following,
        paired: steps.unpaired.is_empty(),
        wanted_volume_bytes: short.map(|it| it.total_bytes / 2 * 3).max(),
        released,
    };
    plan.assert_invariants(state.claim);
    plan
}

fn claim_event(
    fleet: &Fleet,
    state: &GroupState<'_>,
    observed: &Observed,
    now_ms: u64,
) -> Option<Event> {
    let claim = state.decision.claim.as_ref()?;
    if let Some(start) = &state.decision.failover {
        return Some(failover_event(fleet, state, start, observed, now_ms));
    }
    if claim.keeps_primary() {
        let seats = |claim: &Claim| claim.electorate.as_ref().map(|it| it.seats.clone());
        let (before, now) = (state.claim.and_then(seats)?, seats(&claim.claim)?);
        let mut names = now.keys().chain(before.keys());
        let changed = names.find(|name| before.get(*name) != now.get(*name))?;
        let names: Vec<&str> = now.keys().map(InstanceName::as_str).collect();
        let message = format!(
            "the seat of {changed} has changed; a write needs a majority of {}",
            names.join(", ")
        );
        return Some(Event::new(Reason::VotersChanged, message));
    }
    let message = format!(
        "{} is the primary of group {} now: it was promoted by hand (epoch {})",
        claim.claim.instance, state.spec.name, claim.claim.epoch
    );
    Some(Event::new(Reason::PrimaryResumes, message))
}

fn failover_event(
    fleet: &Fleet,
    state: &GroupState<'_>,
    start: &FailoverStart,
    observed: &Observed,
    now_ms: u64,
) -> Event {
    let reason = match start.kind {
        _ if matches!(start.cause, Some(Cause::NotOpened { .. })) => Reason::ClaimPassedOn,
        FailoverKind::First => Reason::FirstPrimary,
        FailoverKind::Failover => Reason::FailoverStarted,
        FailoverKind::Resume => Reason::PrimaryResumes,
        FailoverKind::Switchover => Reason::SwitchoverStarted,
    };
    let mut report = FailoverReport::open(start.clone(), false, now_ms);
    report.phases.clear();
    let is_member = fleet.hub().is_some() && state.spec.takes_clients();
    let has_clients = observed
        .services
        .values()
        .any(|targets| !targets.is_empty());
    let in_pika_hub = match start.kind {
        FailoverKind::First if is_member && has_clients => {
            " The group joins with the data of the hub (`copy` in pika_hub)."
        }
        FailoverKind::Failover | FailoverKind::Switchover if is_member => {
            " It takes over the group's server id at the hub (`transfer` in pika_hub)."
        }
        _ => "",
    };
    Event::new(reason, report.headline() + in_pika_hub)
}

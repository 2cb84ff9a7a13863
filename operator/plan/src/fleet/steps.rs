//! Collects the steps of a group from its failover, its processes and its links. Then drops those that are in progress
//! or in backoff, and all disruptive steps but one.

use tandem_api::InstanceName;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState};

use super::links::{plan_link, plan_peers};
use super::maintenance::plan_stops;
use super::members::plan_members;
use super::reservations::given_up;
use super::specification::{DUPLICATION_KEY, Fleet, Part};
use super::state::GroupState;
use crate::events::{Event, Reason};
use crate::lifecycle;
use crate::observed::{Observed, is_writer};
use crate::outcome::Waiting;
use crate::step::{Resync, Step, names};
use crate::timing::{Timing, backoff_ms};

/// The steps of one group, with their events.
#[derive(Debug, Default)]
pub(super) struct GroupSteps {
    /// At most one step is disruptive, and that step comes first.
    pub(super) steps: Vec<Step>,
    /// Events that announce the steps.
    pub(super) events: Vec<Event>,
    /// Reasons for steps that were held back.
    pub(super) waits_for: Vec<Waiting>,
    /// Links from peers that should be streaming and are not.
    pub(super) unpaired: Vec<(usize, String)>,
}

/// Actions for one group that were decided for the resource as a whole.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Extra<'a> {
    /// Whether another full resync is running, which holds back those of this group.
    pub(super) resync_elsewhere: bool,
    /// The next step of the rollout.
    pub(super) replace: Option<&'a Step>,
    /// A full resync that a user requested.
    pub(super) resync: Option<&'a Step>,
    /// Whether the clients of its primary have to be disconnected.
    pub(super) disconnect: bool,
    /// The steps of all groups that move `-rw`.
    pub(super) rw: &'a [Step],
}

/// Plans the steps of the group at `index`.
pub(super) fn plan_group(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    observed: &Observed,
    extra: Extra<'_>,
) -> GroupSteps {
    let timing = &fleet.timing;
    let mut steps = GroupSteps::default();
    let Some(own) = groups.get(index) else {
        return steps;
    };
    if own.spec.part == Part::Removed {
        steps.steps.extend(next_stop(own, observed));
        steps
            .events
            .extend(steps.steps.iter().filter_map(|step| event(step, observed)));
        return steps;
    }
    let mut disruptive: Vec<Step> = own.decision.disruptive.iter().cloned().collect();
    let mut gentle = own.decision.repairs.clone();
    steps
        .waits_for
        .extend(own.decision.waits_for.iter().cloned());

    let (wanted, stuck) = without_foreign_volumes(own, observed);
    steps.waits_for.extend(stuck);
    let done = surplus(own, observed, timing, &mut steps.waits_for);
    let life = lifecycle::plan(&wanted, &done, observed, timing);
    steps.waits_for.extend(life.waits_for);
    gentle.extend(life.starts);
    disruptive.extend(life.disruptive);
    disruptive.extend(plan_stops(
        fleet,
        groups,
        index,
        observed,
        &mut steps.waits_for,
    ));
    match extra.resync {
        Some(step) if extra.resync_elsewhere => steps.waits_for.push(another_resync(step)),
        resync => disruptive.extend(resync.cloned()),
    }

    for at in fleet.sources(index) {
        let Some(source) = groups.get(at) else {
            continue;
        };
        let link = plan_link(fleet, own, source, observed);
        steps.unpaired.extend(link.missing.map(|why| (at, why)));
        steps.waits_for.extend(link.waits_for);
        match link.resync {
            Some(step) if extra.resync_elsewhere => steps.waits_for.push(another_resync(&step)),
            resync => disruptive.extend(resync),
        }
    }
    gentle.extend(plan_peers(fleet, groups, index, observed));
    disruptive.extend(extra.replace.cloned());
    let left = own.decision.state.serving().filter(|_| extra.disconnect);
    gentle.extend(left.map(|primary| Step::Disconnect {
        instance: primary.clone(),
    }));
    gentle.extend(plan_removals(groups, own, &mut steps.waits_for));
    gentle.extend(plan_members(fleet, own, observed));
    gentle.extend(plan_settings(fleet, own, observed));
    let is_own = |step: &&Step| own.members.contains(step.instance());
    gentle.extend(extra.rw.iter().filter(is_own).cloned());
    let given_up = given_up(own, groups, observed, timing);
    steps.waits_for.extend(given_up);

    choose(own, (disruptive, gentle), observed, &mut steps);
    steps
}

/// Selects the first disruptive step and all other steps that need not wait, and adds their events.
fn choose(
    own: &GroupState<'_>,
    (disruptive, gentle): (Vec<Step>, Vec<Step>),
    observed: &Observed,
    steps: &mut GroupSteps,
) {
    let claimed_now = own.decision.claim.is_some();
    let may_go = |step: &Step, waits_for: &mut Vec<Waiting>| {
        let held = held_back(step, observed)
            .filter(|_| !(claimed_now && matches!(step, Step::Promote { .. })));
        match held {
            Some(why) => {
                let what = format!("the next attempt to {}", step.purpose());
                waits_for.push(Waiting::new(what, why));
                false
            }
            None => true,
        }
    };
    if let Some(step) = disruptive
        .into_iter()
        .find(|step| may_go(step, &mut steps.waits_for))
    {
        steps.steps.push(step);
    }
    let taken: Option<InstanceName> = steps.steps.first().map(|step| step.instance().clone());
    for step in gentle {
        let is_taken = taken.as_ref() == Some(step.instance());
        if !is_taken && may_go(&step, &mut steps.waits_for) {
            steps.steps.push(step);
        }
    }
    steps.events = steps
        .steps
        .iter()
        .filter_map(|step| event(step, observed))
        .collect();
}

fn another_resync(step: &Step) -> Waiting {
    let what = format!("a chance to {}", step.purpose());
    Waiting::new(what, "another full resync is running")
}

/// Stops the next instance of a group that was removed.
fn next_stop(own: &GroupState<'_>, observed: &Observed) -> Option<Step> {
    let runs = |name: &&InstanceName| {
        let seen = observed.instances.get(*name);
        seen.is_some_and(|seen| {
            !seen.is_gone() && !seen.placement.terminating && seen.busy.is_none()
        })
    };
    let instance = own.unwanted.iter().find(runs)?.clone();
    Some(Step::Stop { instance })
}

/// Plans the removal of each leaving group: the hub fetches its writes, and refuses it from then on. Before that, the
/// group's primary must have merged the writes of all its instances.
fn plan_removals(
    groups: &[GroupState<'_>],
    own: &GroupState<'_>,
    waits_for: &mut Vec<Waiting>,
) -> Vec<Step> {
    let hub = own.decision.state.serving();
    let Some(hub) = hub.filter(|_| own.spec.part == Part::Hub) else {
        return Vec::new();
    };
    let mut steps = Vec::new();
    for group in groups
        .iter()
        .filter(|group| group.spec.part == Part::Leaving)
    {
        let state = &group.decision.state;
        let is_merged = |name: &&InstanceName| {
            state.serving() == Some(*name) || group.decision.merged.contains_key(*name)
        };
        let missing = group.instances.iter().find(|name| !is_merged(name));
        let why = match (state.serving(), missing) {
            (None, _) => state.sentence(),
            (_, Some(name)) => format!("its master has not merged the writes of {name} yet"),
            (Some(_), None) => {
                steps.push(Step::Remove {
                    instance: hub.clone(),
                    server_id: group.spec.server_id,
                });
                continue;
            }
        };
        let what = format!("the removal of member {}", group.spec.name);
        waits_for.push(Waiting::new(what, why));
    }
    steps
}

/// Returns why a step has to wait: another step is running on the instance, or this one is in backoff.
fn held_back(step: &Step, observed: &Observed) -> Option<String> {
    let key = step.key();
    let seen = observed.instances.get(step.instance());
    if let Some(busy) = seen.and_then(|seen| seen.busy.as_ref()) {
        let waits = match step {
            // A promotion with fewer sources does not wait for the running one.
            Step::Promote { .. } => *busy == key,
            Step::Withdraw { .. } => matches!(busy.step(), Step::Withdraw { .. }),
            Step::Start { .. } | Step::Restart { .. } => {
                matches!(busy.step(), Step::Start { .. } | Step::Restart { .. })
            }
            // Clients are waiting for this step.
            Step::TakeRw { .. } => false,
            _ => true,
        };
        if waits {
            return Some(format!("in progress: {busy}"));
        }
    }
    let attempt = observed.attempts.get(&key)?;
    let wait_ms = backoff_ms(attempt.failures);
    (attempt.age_ms < wait_ms).then(|| {
        let outcome = if attempt.error.is_empty() {
            "no effect yet"
        } else {
            &attempt.error
        };
        format!("{outcome}; tried {} times", attempt.failures)
    })
}

/// Returns the instances that a scale-down can stop: those that stream from the primary or do not answer. Returns none
/// while the slot has no primary, because they may have its only data.
fn surplus(
    own: &GroupState<'_>,
    observed: &Observed,
    timing: &Timing,
    waits_for: &mut Vec<Waiting>,
) -> Vec<InstanceName> {
    let mut done = Vec::new();
    for name in &own.unwanted {
        let Some(seen) = observed.instances.get(name).filter(|seen| !seen.is_gone()) else {
            continue;
        };
        let is_taken = own.decision.followers.contains(name) || seen.heard(timing).is_none();
        if own.decision.state.serving().is_some() && is_taken && !seen.placement.terminating {
            done.push(name.clone());
        } else {
            let why = "its slot has not received all of its writes yet";
            waits_for.push(Waiting::new(format!("the removal of {name}"), why));
        }
    }
    done
}

/// Returns the desired instances, except those whose volume holds another group's data, which must not start.
fn without_foreign_volumes(
    own: &GroupState<'_>,
    observed: &Observed,
) -> (Vec<InstanceName>, Vec<Waiting>) {
    let mut waits_for = Vec::new();
    let mut wanted = own.instances.clone();
    wanted.retain(|name| {
        let foreign = foreign_volume(own, name, observed);
        if let Some(found) = foreign {
            let why = format!("its volume holds data of server id {found}");
            waits_for.push(Waiting::new(format!("another volume for {name}"), why));
        }
        foreign.is_none()
    });
    (wanted, waits_for)
}

/// Returns the server id on an instance's volume, if it differs from that of its group.
pub(super) fn foreign_volume(
    own: &GroupState<'_>,
    name: &InstanceName,
    observed: &Observed,
) -> Option<u32> {
    let found = observed.retained.get(name)?.server_id;
    (found != own.spec.server_id).then_some(found)
}

fn plan_settings(fleet: &Fleet, own: &GroupState<'_>, observed: &Observed) -> Vec<Step> {
    own.instances
        .iter()
        .filter_map(|name| {
            let status = observed.heard(name, &fleet.timing)?;
            let have = observed.instances.get(name)?.settings.as_ref()?;
            let mut settings = fleet.settings_to_apply(have);
            // The emergency switch changes with a restart of the operator, which then does not know its previous value.
            if status.cluster.is_some() && !have.contains_key(DUPLICATION_KEY) {
                settings
                    .entry(DUPLICATION_KEY.into())
                    .or_insert_with(|| "yes".into());
            }
            let instance = name.clone();
            (!settings.is_empty()).then_some(Step::Configure { instance, settings })
        })
        .collect()
}

/// Whether an instance is receiving a full resync from another group.
pub(super) fn resyncs_from_peer(status: &InstanceStatus) -> bool {
    status
        .links
        .iter()
        .any(|link| link.kind == LinkKind::Peer && link.state == LinkState::FullResync)
}

fn event(step: &Step, observed: &Observed) -> Option<Event> {
    match step {
        Step::Promote { .. }
        | Step::Withdraw { .. }
        | Step::Members { .. }
        | Step::TakeRw { .. }
        | Step::ForwardRw { .. }
        | Step::Disconnect { .. } => None,
        Step::Fence {
            instance, primary, ..
        } => Some(Event::new(
            Reason::OldWriterFenced,
            format!("{instance} becomes a replica of {primary}, which merges its last writes"),
        )),
        Step::Follow {
            instance, primary, ..
        } => Some(Event::new(
            Reason::ReplicaRepointed,
            format!("{instance} becomes a replica of {primary}"),
        )),
        Step::Peer { instance, peers } => Some(Event::new(
            Reason::PeerFormed,
            format!("{instance} replicates from {}", names(peers)),
        )),
        Step::Remove {
            instance,
            server_id,
        } => {
            let status = observed.instances.get(instance)?.last_status()?;
            // Other instances only drop the member from their lists.
            (status.hub && is_writer(status.role)).then(|| {
                let message = format!(
                    "{instance} takes over the writes of server id {server_id}, whose member was removed"
                );
                Event::new(Reason::MemberRemoved, message)
            })
        }
        Step::FullResync {
            instance,
            source,
            mode,
            ..
        } => {
            let message = match mode {
                Resync::Mend => {
                    format!(
                        "{instance} missed writes that the log of {source} no longer contains: it merges all data \
                         (`slaveof` in Pika)"
                    )
                }
                Resync::Merge => format!(
                    "{instance} merges all data of {source}, as requested (`slaveof` in Pika)"
                ),
                Resync::Replace => {
                    format!("{instance} replaces its data with that of {source}, as requested")
                }
            };
            Some(Event::new(Reason::ResyncRequested, message))
        }
        Step::Configure { instance, settings } => {
            let keys: Vec<&str> = settings.keys().map(String::as_str).collect();
            Some(Event::new(
                Reason::SettingsApplied,
                format!("new settings on {instance}: {}", keys.join(", ")),
            ))
        }
        Step::Start { .. }
        | Step::Restart { .. }
        | Step::Stop { .. }
        | Step::Replace { .. }
        | Step::Resize { .. } => lifecycle::event(step, observed),
    }
}

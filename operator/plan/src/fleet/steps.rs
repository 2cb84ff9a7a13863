//! Collects the steps of a group from its failover, its processes and its links. Then drops those that are in progress
//! or in backoff, and all disruptive steps but one.

use tandem_api::InstanceName;
use tandem_proto::ServerId;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState};

use super::addresses::plan_meetings;
use super::healing::plan_new_volumes;
use super::links::{plan_link, plan_peers};
use super::maintenance::plan_stops;
use super::members::plan_members;
use super::moves;
use super::reservations::lost_reservations;
use super::specification::{DUPLICATION_KEY, EXTERNAL_ADDRESS_KEY, Fleet, GroupKind};
use super::state::GroupState;
use super::surplus::stop_surplus;
use crate::events::{Event, Reason};
use crate::group::Elections;
use crate::lifecycle;
use crate::observed::Observed;
use crate::outcome::Waiting;
use crate::reach::is_blind;
use crate::step::{Resync, Step, names};
use crate::timing::backoff_ms;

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
    pub(super) unpaired: Vec<BrokenLink>,
}

/// A link over which a primary should receive writes and does not.
#[derive(Debug)]
pub(super) struct BrokenLink {
    /// Index of the group that should send them.
    pub(super) source: usize,
    /// The cause, as a phrase.
    pub(super) why: String,
}

/// Actions for one group that were decided for the resource as a whole.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FleetActions<'a> {
    /// Whether another full resync is running, which holds back those of this group.
    pub(super) resync_elsewhere: bool,
    /// The next step of the rollout.
    pub(super) replace: Option<&'a Step>,
    /// A full resync that a user requested.
    pub(super) resync: Option<&'a Step>,
    /// Whether the clients of its primary have to be disconnected.
    pub(super) disconnect: bool,
    /// The steps of all groups that move `-rw` or end the archive.
    pub(super) shared: &'a [Step],
}

/// Plans the steps of the group at `index`.
pub(super) fn plan_group(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    observed: &Observed,
    actions: FleetActions<'_>,
) -> GroupSteps {
    let timing = &fleet.timing;
    let mut steps = GroupSteps::default();
    let Some(group) = groups.get(index) else {
        return steps;
    };
    // Hibernation stops all instances, so it does not depend on their state.
    let may_disrupt = fleet.maintenance.hibernate || !is_blind(observed, timing);
    if group.spec.kind == GroupKind::Removed {
        return plan_removed(group, observed, may_disrupt);
    }
    let mut disruptive: Vec<Step> = group.decision.disruptive.iter().cloned().collect();
    let mut non_disruptive = group.decision.repairs.clone();
    steps
        .waits_for
        .extend(group.decision.waits_for.iter().cloned());

    let (wanted, stuck) = without_foreign_volumes(group, observed);
    steps.waits_for.extend(stuck);
    let stops = stop_surplus(fleet, group, observed, &mut steps.waits_for);
    let primary = group.decision.state.serving();
    let processes = lifecycle::plan(&wanted, primary, observed, timing);
    steps.waits_for.extend(processes.waits_for);
    non_disruptive.extend(processes.starts);
    non_disruptive.retain(|step| !moves::is_premature(step, group));
    disruptive.extend(processes.disruptive);
    disruptive.extend(stops);
    disruptive.extend(plan_stops(
        fleet,
        groups,
        index,
        observed,
        &mut steps.waits_for,
    ));
    match actions.resync {
        Some(step) if actions.resync_elsewhere => steps.waits_for.push(another_resync(step)),
        resync => disruptive.extend(resync.cloned()),
    }

    for at in fleet.sources(index) {
        let Some(source) = groups.get(at) else {
            continue;
        };
        let link = plan_link(fleet, group, source, observed);
        steps
            .unpaired
            .extend(link.missing.map(|why| BrokenLink { source: at, why }));
        steps.waits_for.extend(link.waits_for);
        match link.resync {
            Some(step) if actions.resync_elsewhere => steps.waits_for.push(another_resync(&step)),
            resync => disruptive.extend(resync),
        }
    }
    non_disruptive.extend(plan_peers(fleet, groups, index, observed));
    let new_volumes = plan_new_volumes(fleet, groups, index, observed, &mut steps.waits_for);
    disruptive.extend(new_volumes);
    disruptive.extend(moves::advance(fleet, group, observed, &mut steps.waits_for));
    disruptive.extend(actions.replace.cloned());
    if !may_disrupt {
        disruptive.clear();
    }
    let left = primary.filter(|_| actions.disconnect);
    non_disruptive.extend(left.map(|primary| Step::Disconnect {
        instance: primary.clone(),
    }));
    non_disruptive.extend(plan_removals(groups, group, &mut steps.waits_for));
    non_disruptive.extend(plan_members(fleet, group, observed));
    non_disruptive.extend(plan_settings(fleet, group, observed));
    let is_own = |step: &&Step| group.participants.contains(step.instance());
    non_disruptive.extend(actions.shared.iter().filter(is_own).cloned());
    let lost_reservations = lost_reservations(group, groups, observed, timing);
    steps.waits_for.extend(lost_reservations);

    select_steps(group, disruptive, non_disruptive, observed, &mut steps);
    // Instances normally find each other, so this must not hold up another step.
    if steps.steps.is_empty() {
        let meetings = plan_meetings(&group.participants, observed, timing);
        select_steps(group, Vec::new(), meetings, observed, &mut steps);
    }
    steps
}

/// Selects the first disruptive step and all other steps that need not wait, and adds their events.
fn select_steps(
    group: &GroupState<'_>,
    disruptive: Vec<Step>,
    non_disruptive: Vec<Step>,
    observed: &Observed,
    steps: &mut GroupSteps,
) {
    let claimed_now = group.decision.claim.is_some();
    let is_ready = |step: &Step, waits_for: &mut Vec<Waiting>| {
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
        .find(|step| is_ready(step, &mut steps.waits_for))
    {
        steps.steps.push(step);
    }
    let taken: Option<InstanceName> = steps.steps.first().map(|step| step.instance().clone());
    for step in non_disruptive {
        let is_taken = taken.as_ref() == Some(step.instance());
        if !is_taken && is_ready(&step, &mut steps.waits_for) {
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

/// Plans the steps of a group that was removed.
fn plan_removed(group: &GroupState<'_>, observed: &Observed, may_disrupt: bool) -> GroupSteps {
    let mut steps = GroupSteps::default();
    if may_disrupt && let Some(step) = next_stop(group, observed) {
        steps.events.extend(event(&step, observed));
        steps.steps.push(step);
    }
    steps
}

/// Stops the next instance of a group that was removed.
fn next_stop(group: &GroupState<'_>, observed: &Observed) -> Option<Step> {
    let runs = |name: &&InstanceName| {
        let seen = observed.instances.get(*name);
        seen.is_some_and(|seen| {
            !seen.is_gone() && !seen.placement.terminating && seen.busy.is_none()
        })
    };
    let instance = group.unwanted.iter().find(runs)?.clone();
    Some(Step::Stop { instance })
}

/// Plans the removal of each leaving group: the hub fetches its writes, and refuses it from then on. Before that, the
/// group's primary must have merged the writes of all its instances.
fn plan_removals(
    groups: &[GroupState<'_>],
    group: &GroupState<'_>,
    waits_for: &mut Vec<Waiting>,
) -> Vec<Step> {
    let hub = group.decision.state.serving();
    let Some(hub) = hub.filter(|_| group.spec.kind == GroupKind::Hub) else {
        return Vec::new();
    };
    let mut steps = Vec::new();
    for group in groups
        .iter()
        .filter(|group| group.spec.kind == GroupKind::Leaving)
    {
        let state = &group.decision.state;
        let is_merged = |name: &&InstanceName| {
            state.serving() == Some(*name) || group.decision.merged.contains_key(*name)
        };
        let missing = group.instances.iter().find(|name| !is_merged(name));
        let why = match (state.serving(), missing) {
            (None, _) => state.sentence(),
            (_, Some(name)) => format!("its primary has not merged the writes of {name} yet"),
            // They would replace the master that the hub demotes.
            _ if matches!(group.elections, Some(Elections::Ending(_))) => {
                "its voters end their elections first".into()
            }
            (Some(_), None) => {
                steps.push(Step::Remove {
                    instance: hub.clone(),
                    server_id: group.spec.server_id,
                });
                continue;
            }
        };
        let what = format!("the removal of group {}", group.spec.name);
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

/// Returns the instances to run, except those whose volume holds another group's data, which must not start.
fn without_foreign_volumes(
    group: &GroupState<'_>,
    observed: &Observed,
) -> (Vec<InstanceName>, Vec<Waiting>) {
    let mut waits_for = Vec::new();
    let mut wanted = [group.instances.as_slice(), &group.voting_surplus].concat();
    wanted.retain(|name| {
        let foreign = foreign_volume(group, name, observed);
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
    group: &GroupState<'_>,
    name: &InstanceName,
    observed: &Observed,
) -> Option<ServerId> {
    let found = observed.retained.get(name)?.server_id;
    (found != group.spec.server_id).then_some(found)
}

fn plan_settings(fleet: &Fleet, group: &GroupState<'_>, observed: &Observed) -> Vec<Step> {
    group
        .instances
        .iter()
        .filter_map(|name| {
            let status = observed.fresh_status(name, &fleet.timing)?;
            let have = observed.instances.get(name)?.settings.as_ref()?;
            let mut settings = fleet.settings_to_apply(have);
            // The emergency switch changes with a restart of the operator, which then does not know its previous value.
            if status.cluster.is_some() && !have.contains_key(DUPLICATION_KEY) {
                settings
                    .entry(DUPLICATION_KEY.into())
                    .or_insert_with(|| "yes".into());
            }
            let external = observed.instances.get(name)?.placement.external.as_ref();
            let wanted = external.map_or_default(ToString::to_string);
            if have.get(EXTERNAL_ADDRESS_KEY).map_or("", String::as_str) != wanted {
                settings.insert(EXTERNAL_ADDRESS_KEY.into(), wanted);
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
        | Step::SetVoters { .. }
        | Step::Prefer { .. }
        | Step::Withdraw { .. }
        | Step::Members { .. }
        | Step::Meet { .. }
        | Step::TakeRw { .. }
        | Step::ReleaseRw { .. }
        | Step::ForwardRw { .. }
        | Step::EndArchive { .. }
        | Step::Disconnect { .. } => None,
        Step::Fence {
            instance, primary, ..
        } => {
            let is_quorum = observed
                .instances
                .get(primary)?
                .last_status()?
                .quorum
                .is_some();
            let merges = if is_quorum {
                ""
            } else {
                ", which merges its last writes"
            };
            let message = format!("{instance} becomes a replica of {primary}{merges}");
            Some(Event::new(Reason::OldWriterFenced, message))
        }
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
            (status.hub && status.role.is_primary()).then(|| {
                let message = format!(
                    "{instance} takes over the writes of server id {server_id}, whose group was removed"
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
            let message = resync_message(instance, source, *mode);
            Some(Event::new(Reason::ResyncRequested, message))
        }
        Step::Configure { instance, settings } => {
            let attempt = observed.attempts.get(&step.key());
            // A refused setting is retried for as long as it is specified.
            if attempt.is_some_and(|it| !it.error.is_empty()) {
                return None;
            }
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
        | Step::Move { .. }
        | Step::Relocate { .. }
        | Step::Resize { .. } => lifecycle::event(step, observed),
    }
}

fn resync_message(instance: &InstanceName, source: &InstanceName, mode: Resync) -> String {
    match mode {
        Resync::Mend => {
            format!(
                "{instance} missed writes that the log of {source} no longer contains: it merges all data \
                 (`slaveof` in Pika)"
            )
        }
        Resync::Merge => {
            format!("{instance} merges all data of {source}, as requested (`slaveof` in Pika)")
        }
        Resync::Replace => {
            format!("{instance} replaces its data with that of {source}, as requested")
        }
    }
}

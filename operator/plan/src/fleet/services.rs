//! Chooses the targets of the Services: one master for `-rw` and for the Service of each group, the replicas for `-ro`,
//! and all instances that answer for `-sentinel`.
//!
//! A new target has just reported that it can serve, or guards its port until it can, so switching needs no claim. One
//! rule moves all Services for writes, and only when it must. That of a group then returns to its group, whereas `-rw`
//! does not fail back. No target is removed on the operator's word alone.

use std::borrow::Cow;
use std::collections::BTreeMap;

use tandem_api::instances::RwTargets;
use tandem_api::{InstanceName, ServiceName};
use tandem_proto::Epoch;
use tandem_proto::status::InstanceStatus;

use super::rw::{self, follows_term, has_failed_to_take};
use super::specification::Fleet;
use super::state::GroupState;
use crate::detection::{Testimony, is_booting};
use crate::events::{Event, Reason};
use crate::group::Decision;
use crate::observed::{Observed, accepts_writes, defect};
use crate::reach::{has_answers, is_out_of_reach, is_partly_blind};
use crate::state::State;
use crate::step::Step;
use crate::suffix::{SUFFIX_RO, SUFFIX_RW, SUFFIX_SENTINEL};

/// The clients of a Service for writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Clients {
    /// Those of `-rw`.
    Rw,
    /// Those of the group at this index.
    OfGroup(usize),
}

/// Returns the targets of all services, and the steps that move the clients of `-rw`.
pub(super) fn plan_services(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
) -> (BTreeMap<ServiceName, Vec<InstanceName>>, Vec<Step>) {
    if has_no_answers(groups, observed) && !fleet.maintenance.hibernate {
        return (observed.services.clone(), Vec::new());
    }
    let current = rw::current(fleet, observed);
    let writer = choose_master(fleet, groups, Clients::Rw, current, observed);
    let writer = writer.filter(|name| !has_left_for_candidate(name, fleet, groups, observed));
    let moved = writer.map(|writer| rw::plan_move(fleet, &writer, observed));
    let (writer, steps) = moved.unwrap_or_default();
    let writer = writer
        .or_else(|| early_rw_target(fleet, groups, current?, observed))
        .or_else(|| waiting_rw_target(fleet, groups, observed));
    let mut services = BTreeMap::new();
    services.insert(fleet.name.service(SUFFIX_RW), single_target(writer));
    services.insert(
        fleet.name.service(SUFFIX_RO),
        choose_ro_targets(fleet, groups, observed),
    );
    if fleet.sentinel.is_some() {
        let all = groups.iter().flat_map(|state| &state.participants);
        let working = all.filter(|name| {
            observed.fresh_status(name, &fleet.timing).is_some()
                || is_out_of_reach(name, observed, &fleet.timing)
        });
        services.insert(
            fleet.name.service(SUFFIX_SENTINEL),
            working.cloned().collect(),
        );
    }
    for (index, state) in groups.iter().enumerate() {
        if !fleet.has_service(state.spec) {
            continue;
        }
        let name = fleet.name.service(state.spec.name.as_str());
        let current = observed.services.get(&name).and_then(|all| all.first());
        let target = choose_group_target(fleet, groups, index, current, observed);
        services.insert(name, single_target(target));
    }
    if !has_answers(observed, &fleet.timing) && !fleet.maintenance.hibernate {
        keep_targets(&mut services, observed);
    }
    keep_voters(fleet, &mut services, observed);
    (services, steps)
}

/// Returns the observations without the target of a pair's Service that leads to the other master. Such a target does
/// not show that the group has its data.
pub(super) fn without_stand_ins<'o>(fleet: &Fleet, observed: &'o Observed) -> Cow<'o, Observed> {
    let mut own = Cow::Borrowed(observed);
    for group in fleet.groups.iter().filter(|_| fleet.hub().is_none()) {
        let service = fleet.name.service(group.name.as_str());
        let mut targets = observed.services.get(&service).into_iter().flatten();
        if targets.any(|it| it.group() != group.name.as_str()) {
            own.to_mut().services.insert(service, Vec::new());
        }
    }
    own
}

/// Restores the target of `-rw` if it stands for all voters. They may elect a primary when no operator can see it.
fn keep_voters(
    fleet: &Fleet,
    services: &mut BTreeMap<ServiceName, Vec<InstanceName>>,
    observed: &Observed,
) {
    let targets = services.entry(fleet.name.service(SUFFIX_RW)).or_default();
    if targets.is_empty() && fleet.rw_targets == RwTargets::Voters && !fleet.maintenance.hibernate {
        targets.extend(rw::routed(fleet, observed).cloned());
    }
}

/// Restores the present targets, except those that the runtime reports as ended or failing. While no instance answers,
/// there is no better target.
fn keep_targets(services: &mut BTreeMap<ServiceName, Vec<InstanceName>>, observed: &Observed) {
    let may_work = |name: &&InstanceName| {
        let seen = observed.instances.get(*name);
        seen.is_some_and(|seen| !seen.is_gone() && !seen.placement.is_failing)
    };
    for (service, targets) in services {
        let current = observed.services.get(service).into_iter().flatten();
        *targets = current.filter(may_work).cloned().collect();
    }
}

/// Returns the replica that is being promoted in place of a failed holder, as the target of `-rw` while no
/// master can serve it. Nodes apply one change at once and the next up to a second later, so the first must be the one
/// that clients wait for. The replica serves no client on its port until it is the holder.
///
/// If the holder may only hang, the replica must not forward to it meanwhile. Only a voter that elects ensures that.
fn early_rw_target(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    holder: &InstanceName,
    observed: &Observed,
) -> Option<InstanceName> {
    let seen = observed.instances.get(holder)?;
    let has_ended = seen.is_gone() || seen.allowance.is_refusing;
    let successor = awaited_successor(holder, fleet, groups, observed)?;
    // In a switchover, the holder itself keeps the new connections waiting. Even a healthy one misses hurried probes.
    let is_silent = seen.missed_probes > 0 && seen.silent_ms >= fleet.timing.hang_ms / 2;
    let holds_clients = follows_term(successor) && is_silent;
    let is_safe = successor.rw.is_some() && (has_ended || holds_clients);
    let group = groups.iter().find(|it| it.participants.contains(holder))?;
    match &group.decision.state {
        State::Opening { primary, .. } if is_safe && group.takes_clients => Some(primary.clone()),
        _ => None,
    }
}

/// Whether `-rw` has already moved from a primary to the voter that is replacing it. It does not move back if that
/// primary answers again, because a slow one would move it with every probe.
fn has_left_for_candidate(
    name: &InstanceName,
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
) -> bool {
    groups.iter().any(|group| match &group.decision.state {
        State::Opening { primary, .. } => {
            primary != name
                && group.participants.contains(name)
                && rw::routed(fleet, observed) == Some(primary)
                && observed
                    .fresh_status(primary, &fleet.timing)
                    .is_some_and(follows_term)
        }
        _ => false,
    })
}

/// Returns the present target of `-rw` while its group replaces the primary. If it answers, it holds new connections,
/// and forwards them when the promotion is complete. If it does not, removing it would only delay the next change.
fn waiting_rw_target(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
) -> Option<InstanceName> {
    let routed = rw::routed(fleet, observed)?;
    let group = groups.iter().find(|it| it.participants.contains(routed))?;
    let seen = observed.instances.get(routed)?;
    let has_port = seen.last_status().is_some_and(|it| it.rw.is_some());
    let is_prompt = seen.missed_probes == 0 && seen.fresh_status(&fleet.timing).is_some();
    let stays = match group.decision.state {
        State::Electing { .. } => true,
        State::Opening { .. } => has_port && (is_prompt || group.decision.blocked.is_none()),
        _ => false,
    };
    (stays && group.takes_clients).then(|| routed.clone())
}

/// Returns the target for the Service of the group at `index`: its primary if that can serve, or else the choice that
/// `-rw` would make. If no master accepts writes, the Service stays with its group.
fn choose_group_target(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    current: Option<&InstanceName>,
    observed: &Observed,
) -> Option<InstanceName> {
    let group = groups.get(index)?;
    if let Some(own) = available_primary(fleet, group, observed) {
        return Some(own.clone());
    }
    let state = &group.decision.state;
    let own = state
        .primary()
        .filter(|it| group.takes_clients || current == Some(*it));
    let is_starting = matches!(state, State::Opening { .. } | State::Serving { .. });
    let is_new = (group.claim).is_none_or(|it| it.epoch <= Epoch::FIRST && is_starting);
    // A group that has never had clients has none to move.
    if current.is_none() && (is_new || !group.takes_clients) {
        return own.cloned();
    }
    let clients = Clients::OfGroup(index);
    choose_master(fleet, groups, clients, current.or(own), observed).or_else(|| own.cloned())
}

/// Whether instances predate this operator and none has answered: it has just started, or they reject its password. The
/// Services then keep the targets that the previous operator set.
fn has_no_answers(groups: &[GroupState<'_>], observed: &Observed) -> bool {
    let mut seen = groups
        .iter()
        .flat_map(|group| &group.participants)
        .filter_map(|name| observed.instances.get(name));
    seen.clone().any(|one| one.predates_operator) && seen.all(|one| one.answer.is_none())
}

/// Whether an instance that predates this operator may still answer its first probe. It keeps its clients for two hang
/// timeouts, even if other instances have already answered. While another observer shows that it works, it keeps them
/// for the whole startup grace period, in which its group has no known primary.
fn awaits_first_answer(name: &InstanceName, fleet: &Fleet, observed: &Observed) -> bool {
    let timing = &fleet.timing;
    let works = || is_booting(name, observed, timing) && is_out_of_reach(name, observed, timing);
    observed.instances.get(name).is_some_and(|seen| {
        seen.predates_operator
            && seen.answer.is_none()
            && !seen.is_gone()
            && (seen.silent_ms < 2 * timing.hang_ms || works())
    })
}

fn single_target(target: Option<InstanceName>) -> Vec<InstanceName> {
    target.into_iter().collect()
}

/// Returns the master for the clients that now use `current`. It prefers the first group for `-rw`, and the following
/// groups for the Service of a group.
fn choose_master(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    clients: Clients,
    current: Option<&InstanceName>,
    observed: &Observed,
) -> Option<InstanceName> {
    let is_bypassed = |name: &InstanceName| is_bypassed(name, fleet, groups, observed);
    if current.is_some_and(|it| awaits_first_answer(it, fleet, observed) && !is_bypassed(it)) {
        return current.cloned();
    }
    let may_write = |name: &InstanceName| may_write(name, fleet, observed);
    let first = match clients {
        Clients::Rw => 0,
        Clients::OfGroup(index) => index,
    };
    let preferred = groups.iter().skip(first).chain(groups.iter().take(first));
    let usable: Vec<&InstanceName> = preferred
        .filter(|state| state.takes_clients)
        .filter_map(|state| state.decision.state.serving())
        .collect();
    let writing = || usable.iter().copied().filter(|name| may_write(name));
    let is_stepping_down = |name: &InstanceName| {
        groups.iter().any(|state| {
            state.step_down_cause.is_some()
                && state.claim.is_some_and(|claim| claim.instance == *name)
        })
    };
    let has_failed = |name| clients == Clients::Rw && has_failed_to_take(name, observed);
    let other = writing().find(|name| !is_stepping_down(name) && !has_failed(name));
    // Clients leave a primary that steps down, if another master can take them.
    if current.is_some_and(is_stepping_down) && other.is_some() {
        return other.cloned();
    }
    let stays = |name: &InstanceName| {
        groups.iter().any(|state| {
            if still_writes(state, name, observed) {
                return true;
            }
            // A suspected primary keeps the service while any witness reaches it, or if there is no alternative.
            state.decision.state.primary() == Some(name)
                && !is_electing(state)
                && !is_bypassed(name)
                && (state.takes_clients || writing().next().is_none())
                && (state.decision.state.serving().is_none() || may_write(name))
        })
    };
    // A successor in the same group has collected the last writes.
    let is_foreign = |name: &&InstanceName| current.is_none_or(|it| it.group() != name.group());
    let successor = current.and_then(|name| awaited_successor(name, fleet, groups, observed));
    let is_complete = |name: &InstanceName| {
        let both = observed.fresh_status(name, &fleet.timing).zip(successor);
        both.is_none_or(|(status, successor)| status.has_writes_of(successor))
            && !current.is_some_and(|it| may_lag_behind_group(name, it, fleet, groups, observed))
    };
    let complete = writing().filter(|name| is_complete(name));
    // A new quorum accepts writes once its voters follow. The first master to get there takes `-rw`, and keeps it.
    let has_choice = current.is_none() && groups.iter().filter(|it| it.takes_clients).count() > 1;
    let is_premature = |name: &InstanceName| {
        let status = observed.fresh_status(name, &fleet.timing);
        has_choice && status.is_some_and(|it| !it.writable && defect(it).is_none())
    };
    // No primary accepts writes (full disks). `-rw` keeps a target, so that reads work and writes get a clear error.
    let reading = || usable.iter().copied().filter(|_| clients == Clients::Rw);
    current
        .filter(|name| stays(name))
        .or_else(|| complete.min_by_key(is_foreign))
        // A lagging master would hand out ids and jobs a second time, so clients wait for the promotion.
        .or_else(|| writing().next().and(current))
        .or_else(|| reading().find(|name| Some(*name) == current))
        .or_else(|| reading().find(|name| !is_premature(name)))
        .cloned()
}

/// Whether a master may lack writes of the group of `holder`, for which no promotion has begun yet. A new operator sees
/// the other masters before it has heard, or given up, the instances of that group.
fn may_lag_behind_group(
    master: &InstanceName,
    holder: &InstanceName,
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
) -> bool {
    let group = groups.iter().find(|it| it.participants.contains(holder));
    let is_undecided = |group: &&GroupState<'_>| {
        matches!(
            group.decision.state,
            State::Assembling { .. } | State::Suspect { .. }
        ) && group.decision.blocked.is_none()
    };
    let status = observed.fresh_status(master, &fleet.timing);
    let Some((group, status)) = group.filter(is_undecided).zip(status) else {
        return false;
    };
    let mut replicas = group.participants.iter().filter(|it| *it != holder);
    replicas.any(|name| match observed.fresh_status(name, &fleet.timing) {
        Some(replica) => replica.eligible && !status.has_writes_of(replica),
        None => awaits_first_answer(name, fleet, observed),
    })
}

fn is_electing(state: &GroupState<'_>) -> bool {
    matches!(state.decision.state, State::Electing { .. })
}

/// Returns the status of the replica that is being promoted in the group of an instance, unless promotions fail there.
/// Before an election has a candidate, the most advanced replica stands for it.
fn awaited_successor<'o>(
    name: &InstanceName,
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &'o Observed,
) -> Option<&'o InstanceStatus> {
    let group = groups
        .iter()
        .find(|group| group.participants.contains(name))?;
    let has_failed = group.decision.blocked.is_some()
        || group.claim.is_some_and(|claim| !claim.passed.is_empty());
    match &group.decision.state {
        State::Opening { primary, .. } if !has_failed => {
            observed.fresh_status(primary, &fleet.timing)
        }
        State::Electing { primary, .. } => {
            let replicas = group.participants.iter().filter(|it| *it != primary);
            let statuses = replicas.filter_map(|it| observed.fresh_status(it, &fleet.timing));
            statuses.reduce(|best, next| if best.has_writes_of(next) { best } else { next })
        }
        _ => None,
    }
}

/// Whether the witnesses have lost a primary, and another master can serve its clients. The primary keeps its role.
/// Moving the clients is safe, because the other master already accepts writes.
fn is_bypassed(
    name: &InstanceName,
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
) -> bool {
    groups.iter().enumerate().any(|(index, group)| {
        group.claim.is_some_and(|claim| claim.instance == *name)
            && is_unreachable(name, &group.decision, fleet, observed)
            && has_fallback_master(fleet, groups, index, observed)
    })
}

/// Whether a primary is unreachable: the operator has lost it and no witness reaches it. If the operator has only
/// just started, an instance must have lost it for longer than a link may be idle.
///
/// The operator's word alone does not count while it also misses instances that evidently work. It may reach only one
/// member of a hub, for example, which has no link to the others and so cannot speak for them.
fn is_unreachable(
    name: &InstanceName,
    decision: &Decision,
    fleet: &Fleet,
    observed: &Observed,
) -> bool {
    let votes = decision.witnesses.iter().map(|witness| &witness.testimony);
    let votes: Vec<&Testimony> = votes.collect();
    let Some((operator, instances)) = votes.split_first() else {
        return false;
    };
    let lost_ms = fleet.timing.idle_link_lost_ms();
    let have_lost =
        |vote: &&Testimony| matches!(vote, Testimony::Dead { silent_ms } if *silent_ms >= lost_ms);
    let is_confirmed = instances
        .iter()
        .any(|it| matches!(it, Testimony::Dead { .. }));
    let is_doubtful = || {
        is_out_of_reach(name, observed, &fleet.timing) && is_partly_blind(observed, &fleet.timing)
    };
    let is_lost = match operator {
        Testimony::Dead { .. } => is_confirmed || !is_doubtful(),
        Testimony::Unknown { .. } => instances.iter().any(have_lost),
        Testimony::Alive { .. } | Testimony::NoLink => false,
    };
    let hears = |vote: &&Testimony| matches!(vote, Testimony::Alive { .. });
    is_lost && !instances.iter().any(hears)
}

/// Whether another master can take the clients of the group at `index`.
pub(super) fn has_fallback_master(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    index: usize,
    observed: &Observed,
) -> bool {
    let mut masters = fallback_masters(fleet, groups, index, observed);
    masters.next().is_some()
}

/// Returns the primaries of the other groups that can take the clients of the group at `index`.
pub(super) fn fallback_masters<'g>(
    fleet: &Fleet,
    groups: &'g [GroupState<'_>],
    index: usize,
    observed: &Observed,
) -> impl Iterator<Item = &'g InstanceName> {
    let others = groups
        .iter()
        .enumerate()
        .filter(move |(at, _)| *at != index);
    others.filter_map(move |(_, other)| available_primary(fleet, other, observed))
}

/// Returns the primary of a group if it can take clients: it accepts writes, and is not stepping down.
fn available_primary<'g>(
    fleet: &Fleet,
    group: &'g GroupState<'_>,
    observed: &Observed,
) -> Option<&'g InstanceName> {
    let is_open = group.takes_clients && group.step_down_cause.is_none();
    let primary = group.decision.state.serving();
    primary.filter(|name| is_open && may_write(name, fleet, observed))
}

/// Whether an instance has recently reported that it accepts writes.
fn may_write(name: &InstanceName, fleet: &Fleet, observed: &Observed) -> bool {
    observed
        .fresh_status(name, &fleet.timing)
        .is_some_and(accepts_writes)
}

/// Whether an old primary still accepts writes during a promotion. Its clients stay until the promotion is complete.
fn still_writes(state: &GroupState<'_>, name: &InstanceName, observed: &Observed) -> bool {
    matches!(state.decision.state, State::Opening { .. })
        && state.participants.contains(name)
        && observed.instances.get(name).is_some_and(|seen| {
            let status = seen
                .answer
                .as_ref()
                .filter(|_| !seen.is_gone() && seen.has_answered());
            seen.missed_probes == 0 && status.is_some_and(|answer| answer.status.writable)
        })
}

fn choose_ro_targets(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    observed: &Observed,
) -> Vec<InstanceName> {
    let serving = || groups.iter().filter(|state| state.takes_clients);
    let followers: Vec<InstanceName> = serving()
        .flat_map(|state| state.decision.followers.iter().cloned())
        .filter(|name| observed.fresh_status(name, &fleet.timing).is_some())
        .filter(|name| !fleet.maintenance.stops(name))
        .collect();
    let current = observed.services.get(&fleet.name.service(SUFFIX_RO));
    let current = || current.into_iter().flatten();
    let kept = current().filter(|name| {
        let stays = awaits_first_answer(name, fleet, observed)
            || serving().any(|state| may_still_follow(name, fleet, state, observed));
        stays && !followers.contains(name)
    });
    let readers: Vec<InstanceName> = followers.iter().chain(kept).cloned().collect();
    if !readers.is_empty() {
        return readers;
    }
    let reads = |state: &GroupState<'_>| {
        let primary = state.decision.state.primary()?;
        let stays =
            current().any(|it| it == primary) && is_out_of_reach(primary, observed, &fleet.timing);
        (stays || state.decision.state.serving().is_some()).then(|| primary.clone())
    };
    serving().filter_map(reads).collect()
}

/// Whether a replica of this group is not known to follow only because it or its primary is out of reach.
fn may_still_follow(
    name: &InstanceName,
    fleet: &Fleet,
    state: &GroupState<'_>,
    observed: &Observed,
) -> bool {
    let holder = state.claim.map(|claim| &claim.instance);
    if holder == Some(name) || !state.instances.contains(name) || fleet.maintenance.stops(name) {
        return false;
    }
    let is_unseen = |name: &InstanceName| is_out_of_reach(name, observed, &fleet.timing);
    let status = observed.fresh_status(name, &fleet.timing);
    let is_replaced = matches!(state.decision.state, State::Opening { .. });
    // A change of `-ro` during an election would make nodes apply that of `-rw` late.
    let has_unseen_primary = is_electing(state) || (!is_replaced && holder.is_some_and(is_unseen));
    is_unseen(name) || (has_unseen_primary && status.is_some_and(|it| it.eligible))
}

/// Returns events for the services whose targets change.
pub(super) fn service_events(
    fleet: &Fleet,
    planned: &BTreeMap<ServiceName, Vec<InstanceName>>,
    observed: &Observed,
) -> Vec<Event> {
    let mut events = Vec::new();
    for (service, targets) in planned {
        let before = observed
            .services
            .get(service)
            .and_then(|targets| targets.first());
        let after = targets.first();
        let suffix = service.suffix();
        if before == after || fleet.is_balanced(suffix) || fleet.is_archive_service(suffix) {
            continue;
        }
        let is_rw = suffix == SUFFIX_RW;
        let is_full = before
            .and_then(|name| observed.instances.get(name)?.last_status())
            .is_some_and(|status| status.volume_full);
        let (switched, lost) = if is_rw {
            (Reason::WriterSwitched, Reason::WriterLost)
        } else {
            (Reason::SlotSwitched, Reason::SlotLost)
        };
        let (reason, message) = match (before, after) {
            (Some(before), Some(after)) => {
                let why = if is_full {
                    ", whose volume is full"
                } else {
                    ""
                };
                let message = format!("{service} now routes to {after} instead of {before}{why}");
                (switched, message)
            }
            (None, Some(after)) => (switched, format!("{service} now routes to {after}")),
            (_, None) => (
                lost,
                format!("{service} has no target: no instance is available"),
            ),
        };
        events.push(Event::new(reason, message));
    }
    events
}

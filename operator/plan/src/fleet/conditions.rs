//! Conditions of a resource. Each has a stable reason, and a message with the problem and its remedy. Messages contain
//! no ages or counters, so that they change only with the situation.

use std::collections::BTreeMap;

use tandem_api::InstanceName;
use tandem_api::condition::{Condition, ConditionStatus, rfc3339};
use tandem_proto::status::InstanceStatus;

use super::archive::is_restoring;
use super::level::{self, WAITING_FOR_LEVEL};
use super::moves;
use super::phrases::{other, pair_or_more};
use super::redundancy;
use super::specification::GroupKind;
use super::state::GroupState;
use super::status_input::StatusInput;
use super::steps::{BrokenLink, foreign_volume};
use super::unknown::mark_unknown;
use crate::diagnosis::{trouble, why_incomplete, why_silent};
use crate::group::Elections;
use crate::observed::{Process, accepts_writes};
use crate::placement::Trouble;
use crate::state::State;
use crate::suffix::SUFFIX_RW;

pub(super) fn conditions(input: &StatusInput<'_>, previous: &[Condition]) -> Vec<Condition> {
    let writable = writable(input);
    let paired = (!input.fleet.is_single()).then(|| paired(input));
    let in_sync = in_sync(input);
    let foreign = foreign_volumes(input);
    let full = full_volumes(input);
    let damaged = damaged_data(input);
    let joining = joining(input);
    let unrouted = unrouted(input);
    let missing = foreign
        .iter()
        .chain(&full)
        .chain(&damaged)
        .chain(&joining)
        .chain([&writable])
        .chain(&paired)
        .chain([&in_sync])
        .chain(&unrouted)
        .find(|part| part.status != ConditionStatus::True);
    let ready = match missing {
        None => {
            let masters = if input.fleet.is_single() {
                "The primary accepts"
            } else {
                pair_or_more(input.fleet, "Both masters accept", "All masters accept")
            };
            let message = format!("{masters} writes, and all replicas are in sync.");
            condition(input, "Ready", ConditionStatus::True, "AllServing", message)
        }
        Some(part) => {
            // Prefer the pod's specific reason to "missing".
            let found = troubles(input, &input.groups.iter().collect::<Vec<_>>());
            let reason = match found.first() {
                Some((trouble, _)) if part.kind != "Ready" => trouble.reason(),
                _ => &part.reason,
            };
            condition(input, "Ready", part.status, reason, part.message.clone())
        }
    };
    let ready = if input.fleet.pause {
        let message = "spec.pause is set: nothing is started, promoted or repaired. Remove it.";
        condition(input, "Ready", ready.status, "Paused", message)
    } else if input.fleet.maintenance.hibernate {
        hibernation(input)
    } else {
        ready
    };
    let defect = full
        .as_ref()
        .or(damaged.as_ref())
        .map(|it| (it.reason.as_str(), it.message.clone()));
    let weakness = match in_sync.status {
        ConditionStatus::True => defect.or_else(|| redundancy::weakness(input)),
        ConditionStatus::False | ConditionStatus::Unknown => None,
    };
    let redundant = weakness.map_or(in_sync, |(reason, message)| {
        condition(input, "Redundant", ConditionStatus::False, reason, message)
    });
    let progressing = progressing(input);
    let blocked = failover_blocked(input);
    let mut all = vec![ready, writable];
    all.extend(paired);
    all.extend([redundant, progressing, blocked]);
    mark_unknown(input, &mut all);
    all.into_iter()
        .map(|condition| condition.keep_transition(previous))
        .collect()
}

fn condition(
    input: &StatusInput<'_>,
    kind: &str,
    status: ConditionStatus,
    reason: &str,
    message: impl Into<String>,
) -> Condition {
    Condition {
        kind: kind.into(),
        status,
        reason: reason.into(),
        message: message.into(),
        observed_generation: input.fleet.generation,
        last_transition_time: rfc3339(input.now_ms),
    }
}

/// Returns the problems that prevent instances of these groups from running, with the affected instances.
fn troubles<'v>(
    input: &StatusInput<'_>,
    groups: &[&'v GroupState<'_>],
) -> Vec<(Trouble, Vec<&'v str>)> {
    let mut found: BTreeMap<Trouble, Vec<&str>> = BTreeMap::new();
    for name in groups.iter().flat_map(|group| &group.participants) {
        if let Some(trouble) = trouble(input.observed, name, &input.fleet.timing) {
            found.entry(trouble).or_default().push(name.as_str());
        }
    }
    let mut found: Vec<_> = found.into_iter().collect();
    // The problem that affects the most instances comes first.
    found.sort_by_key(|(_, names)| std::cmp::Reverse(names.len()));
    found
}

fn sentences(found: &[(Trouble, Vec<&str>)]) -> String {
    let each = found
        .iter()
        .map(|(trouble, names)| format!("{}. {}", trouble.of(names), trouble.remedy()));
    each.collect::<Vec<_>>().join(" ")
}

fn writable(input: &StatusInput<'_>) -> Condition {
    let rw = input.fleet.name.service(SUFFIX_RW);
    let has_target = input
        .services
        .get(&rw)
        .is_some_and(|targets| !targets.is_empty());
    let serving = || {
        input
            .groups
            .iter()
            .filter(|state| state.spec.takes_clients())
    };
    let without: Vec<(&GroupState<'_>, String)> = serving()
        .filter_map(|state| Some((state, why_not_writable(input, state)?)))
        .collect();
    let yes = ConditionStatus::True;
    match without.as_slice() {
        [] if input.fleet.is_single() => condition(input, "Writable", yes, "MasterWrites", ""),
        [] => {
            let reason = pair_or_more(input.fleet, "BothMastersWrite", "AllMastersWrite");
            condition(input, "Writable", yes, reason, "")
        }
        some if has_target && some.len() < serving().count() => {
            let reason = pair_or_more(input.fleet, "OneMasterWrites", "SomeMastersWrite");
            let others = pair_or_more(input.fleet, "the other group does", "others do");
            let each = some.iter().map(|(state, why)| {
                let group = &state.spec.name;
                format!("Group {group} does not accept writes; {others}. {why}")
            });
            let message = each.collect::<Vec<_>>().join(" ");
            condition(input, "Writable", yes, reason, message)
        }
        _ => {
            let slots: Vec<&GroupState<'_>> = without.iter().map(|(state, _)| *state).collect();
            let refuses = slots
                .iter()
                .any(|state| state.takes_clients && state.decision.state.serving().is_some());
            let is_lost =
                |state: &&GroupState<'_>| matches!(state.decision.state, State::Lost { .. });
            let (reason, head) = match (refuses, slots.iter().all(is_lost)) {
                (true, _) => ("WritesRefused", "No primary accepts writes"),
                (false, false) => ("Starting", "No primary yet"),
                (false, true) => ("NoMaster", "No primary"),
            };
            let found = troubles(input, &slots);
            let why = if found.is_empty() || refuses {
                let mut each: Vec<&str> = without.iter().map(|(_, why)| why.as_str()).collect();
                each.dedup();
                each.join(" ")
            } else {
                sentences(&found)
            };
            let message = format!("{head}: {why}");
            condition(input, "Writable", ConditionStatus::False, reason, message)
        }
    }
}

/// Returns a sentence on why a group accepts no writes, or `None` if it does.
fn why_not_writable(input: &StatusInput<'_>, state: &GroupState<'_>) -> Option<String> {
    let Some(primary) = state.decision.state.serving() else {
        let found = troubles(input, &[state]);
        let text = if found.is_empty() {
            format!("{}.", state.decision.state.sentence())
        } else {
            sentences(&found)
        };
        return Some(text);
    };
    if !state.takes_clients {
        return Some(format!(
            "{primary} still receives the data of the other groups."
        ));
    }
    let status = input.observed.fresh_status(primary, &input.fleet.timing)?;
    if let Some(wait) = status.returning() {
        return Some(format!("{primary} is not current: {wait}."));
    }
    let why = status.not_writable_reason.as_deref().unwrap_or_default();
    let why = why.trim_end_matches('.');
    (!accepts_writes(status)).then(|| format!("{primary} refuses writes: {why}."))
}

fn hibernation(input: &StatusInput<'_>) -> Condition {
    let mut instances = input.observed.instances.values();
    let (reason, message) = if instances.all(|seen| seen.process == Process::Absent) {
        (
            "Hibernated",
            "All instances are stopped. Remove spec.maintenance.hibernate to start them.",
        )
    } else {
        ("Hibernating", "The instances are being stopped.")
    };
    condition(input, "Ready", ConditionStatus::False, reason, message)
}

/// Reports that `-rw` has no target. A restore leaves it empty on purpose, and has a reason of its own.
fn unrouted(input: &StatusInput<'_>) -> Option<Condition> {
    let rw = input.fleet.name.service(SUFFIX_RW);
    let targets = input.services.get(&rw)?;
    if !targets.is_empty() || is_restoring(input.observed) {
        return None;
    }
    let message =
        format!("{rw} has no target yet: the operator waits for a primary to open its rw-port.");
    Some(condition(
        input,
        "Ready",
        ConditionStatus::False,
        "NoRwTarget",
        message,
    ))
}

/// Reports members that are not open to clients yet.
fn joining(input: &StatusInput<'_>) -> Option<Condition> {
    let members = input.groups.iter();
    let joins = members.filter(|state| state.spec.takes_clients() && !state.takes_clients);
    let names: Vec<&str> = joins.map(|state| state.spec.name.as_str()).collect();
    let message = format!(
        "Clients do not reach {} yet: it still receives the data of the other groups.",
        names.join(", ")
    );
    (!names.is_empty()).then(|| {
        condition(
            input,
            "Ready",
            ConditionStatus::False,
            "MemberJoining",
            message,
        )
    })
}

/// Reports instances whose volumes are full.
fn full_volumes(input: &StatusInput<'_>) -> Option<Condition> {
    let names: Vec<&str> = input
        .groups
        .iter()
        .flat_map(|state| &state.instances)
        .filter(|name| {
            let status = input.observed.fresh_status(name, &input.fleet.timing);
            status.is_some_and(|status| status.volume_full)
        })
        .map(InstanceName::as_str)
        .collect();
    let message = format!(
        "The volume of {} is full. Raise spec.storage.size, or make space.",
        names.join(", ")
    );
    (!names.is_empty()).then(|| {
        condition(
            input,
            "Ready",
            ConditionStatus::False,
            "VolumeFull",
            message,
        )
    })
}

/// Reports instances with a damaged data file.
fn damaged_data(input: &StatusInput<'_>) -> Option<Condition> {
    let status = |name: &InstanceName| input.observed.fresh_status(name, &input.fleet.timing);
    let is_damaged = |name: &InstanceName| status(name).is_some_and(|it| it.damage.is_some());
    let names = input.groups.iter().flat_map(|state| &state.instances);
    let damaged: Vec<&str> = names
        .filter(|it| is_damaged(it))
        .map(InstanceName::as_str)
        .collect();
    if damaged.is_empty() {
        return None;
    }
    let may_be_intact = |state: &GroupState| {
        let has_keys = |it: &InstanceStatus| it.databases.iter().any(|database| database.keys > 0);
        let mut statuses = state.instances.iter().map(status);
        statuses.any(|it| it.is_none_or(|it| it.eligible && has_keys(it)))
    };
    // A voter takes records only from its own group.
    let has_source = |state: &GroupState| {
        may_be_intact(state)
            || (!state.spec.needs_majority() && input.groups.iter().any(may_be_intact))
    };
    let is_affected = |state: &&GroupState| state.instances.iter().any(is_damaged);
    let remedy = if input.groups.iter().filter(is_affected).all(has_source) {
        "It is repaired from another instance. If that takes a refill, its volume needs room for it."
    } else {
        "No instance can refill it, so a range is repaired only if another one can read it. If this lasts, create a \
         new resource with spec.restoreFrom."
    };
    let mut names = input.groups.iter().flat_map(|state| &state.instances);
    let first = names.find(|it| is_damaged(it)).and_then(status);
    let progress = first.and_then(|it| it.not_eligible_reason.as_deref());
    let progress = progress.map_or_else(String::new, |text| format!(" It reports: {text}."));
    let message = format!(
        "A data file of {} is damaged. {remedy}{progress}",
        damaged.join(", ")
    );
    Some(condition(
        input,
        "Ready",
        ConditionStatus::False,
        "DataDamaged",
        message,
    ))
}

fn paired(input: &StatusInput<'_>) -> Condition {
    let mut missing = Vec::new();
    for (state, steps) in input.groups.iter().zip(input.steps) {
        for BrokenLink { source, why } in &steps.unpaired {
            let source = input.fleet.groups.get(*source);
            let source = source.map(|source| other(input.fleet, source));
            missing.push(format!(
                "Group {} does not receive the writes of {}: {why}.",
                state.spec.name,
                source.unwrap_or_default()
            ));
        }
    }
    let status = ConditionStatus::of(missing.is_empty());
    let reason = if missing.is_empty() {
        pair_or_more(input.fleet, "BothStream", "AllStream")
    } else {
        "PeerLinkDown"
    };
    let kind = pair_or_more(input.fleet, "Paired", "Connected");
    condition(input, kind, status, reason, missing.join(" "))
}

fn in_sync(input: &StatusInput<'_>) -> Condition {
    let wanted = |state: &GroupState<'_>| match state.spec.kind {
        GroupKind::Member | GroupKind::Hub => usize::from(state.spec.replicas),
        GroupKind::Leaving | GroupKind::Removed => 0,
    };
    let missing: Vec<String> = input
        .groups
        .iter()
        .filter(|state| state.decision.followers.len() < wanted(state))
        .map(|state| {
            let (slot, count) = (&state.spec.name, state.decision.followers.len());
            let why = not_following(input, state);
            let wanted = wanted(state);
            if input.fleet.is_single() {
                format!("{count} of {wanted} replicas are in sync. {why}")
            } else {
                format!("Group {slot} has {count} of {wanted} replicas. {why}")
            }
        })
        .collect();
    let status = ConditionStatus::of(missing.is_empty());
    let reason = if missing.is_empty() {
        "ReplicasStream"
    } else {
        "ReplicasMissing"
    };
    condition(input, "Redundant", status, reason, missing.join(" "))
}

/// Returns a sentence for each instance of a group that does not follow its primary.
fn not_following(input: &StatusInput<'_>, state: &GroupState<'_>) -> String {
    let primary = state.decision.state.primary();
    let found = troubles(input, &[state]);
    let reported: Vec<&str> = found.iter().flat_map(|(_, names)| names.clone()).collect();
    let others = state.instances.iter().filter(|name| {
        Some(*name) != primary
            && !state.decision.followers.contains(name)
            && !reported.contains(&name.as_str())
    });
    let others = others.map(|name| {
        let why = why_silent(input.observed, name, &input.fleet.timing);
        let status = input.observed.fresh_status(name, &input.fleet.timing);
        let why = why.or_else(|| why_incomplete(status?));
        let why = why.unwrap_or_else(|| match primary {
            Some(_) => "has not caught up yet".into(),
            None => "has no primary to follow".into(),
        });
        format!("{name} {why}.")
    });
    let troubles = (!found.is_empty()).then(|| sentences(&found));
    let all: Vec<String> = troubles.into_iter().chain(others).collect();
    all.join(" ")
}

/// Reports volumes that hold the data of another group. The user has to decide what happens to them.
fn foreign_volumes(input: &StatusInput<'_>) -> Option<Condition> {
    let found: Vec<String> = input
        .groups
        .iter()
        .flat_map(|group| group.instances.iter().map(move |name| (group, name)))
        .filter_map(|(group, name)| {
            let found = foreign_volume(group, name, input.observed)?;
            let wanted = group.spec.server_id;
            Some(format!(
                "The volume of {name} holds data of server id {found}, not {wanted}."
            ))
        })
        .collect();
    let message = format!(
        "{} Create the resource again without spec.serverIds, so that it takes those of its volumes, or \
         remove the volume.",
        found.join(" ")
    );
    (!found.is_empty()).then(|| {
        condition(
            input,
            "Ready",
            ConditionStatus::False,
            "ServerIdConflict",
            message,
        )
    })
}

/// Reports whether a rollout or scaling is in progress. It ends when the last new instance answers.
fn progressing(input: &StatusInput<'_>) -> Condition {
    let names = |names: &[InstanceName]| -> String {
        let names: Vec<&str> = names.iter().map(InstanceName::as_str).collect();
        names.join(", ")
    };
    let yes = ConditionStatus::True;
    let moving = moves::under_way(input.groups);
    let is_apart_from_move = |name: &&InstanceName| moving.is_none() || !name.is_successor();
    let surplus: Vec<InstanceName> = input
        .groups
        .iter()
        .flat_map(|group| {
            let is_left = matches!(group.spec.kind, GroupKind::Leaving | GroupKind::Removed);
            let members = group.participants.iter();
            members.filter(move |name| is_left || name.ordinal() > group.spec.replicas)
        })
        .filter(is_apart_from_move)
        .cloned()
        .collect();
    let is_starting = |name: &&InstanceName| {
        let seen = input.observed.instances.get(*name);
        seen.is_none_or(|seen| {
            !seen.has_answered() && !seen.predates_operator && !seen.placement.fenced
        })
    };
    let starting: Vec<InstanceName> = input
        .groups
        .iter()
        .flat_map(|group| &group.instances)
        .filter(is_starting)
        .filter(is_apart_from_move)
        .cloned()
        .collect();
    let held = input.rollout.waits_for.first();
    if let Some(held) = held {
        let outdated = names(&input.rollout.outdated);
        let message = format!(
            "{outdated} must still be replaced; this waits because {}",
            held.why
        );
        condition(input, "Progressing", yes, "WaitingForHealth", message)
    } else if !input.rollout.outdated.is_empty() {
        let message = format!("{} must still be replaced", names(&input.rollout.outdated));
        condition(input, "Progressing", yes, "Replacing", message)
    } else if !starting.is_empty() {
        let message = format!("waiting for {} to start", names(&starting));
        condition(input, "Progressing", yes, "Starting", message)
    } else if !surplus.is_empty() {
        let message = format!("{} must still be removed", names(&surplus));
        condition(input, "Progressing", yes, "ScalingDown", message)
    } else if let Some(successor) = moving {
        // Last, because a move is not a change of the specification, and must not hide one.
        let replica = &successor.predecessor;
        let message = format!("{replica} is moving: {}", successor.progress());
        condition(input, "Progressing", yes, "Moving", message)
    } else if let Some(message) = level::wait(input) {
        condition(
            input,
            "Progressing",
            ConditionStatus::False,
            WAITING_FOR_LEVEL,
            message,
        )
    } else {
        condition(input, "Progressing", ConditionStatus::False, "UpToDate", "")
    }
}

/// Reports whether a group needs another primary and cannot get one.
fn failover_blocked(input: &StatusInput<'_>) -> Condition {
    let blocked: Vec<_> = input
        .groups
        .iter()
        .filter_map(|group| Some((group, group.decision.blocked.as_ref()?)))
        .collect();
    let message: Vec<String> = blocked
        .iter()
        .map(|(group, blocked)| format!("Group {}: {}.", group.spec.name, blocked.message))
        .collect();
    let status = ConditionStatus::of(!blocked.is_empty());
    let mut groups = input.groups.iter();
    let idle = if groups.any(|group| group.elections == Some(Elections::Pausing)) {
        "FailoverPausing"
    } else if input.fleet.maintenance.pause_failover {
        "FailoverPaused"
    } else {
        "NotNeeded"
    };
    let reason = blocked.first().map_or(idle, |(_, blocked)| blocked.reason);
    condition(input, "FailoverBlocked", status, reason, message.join(" "))
}

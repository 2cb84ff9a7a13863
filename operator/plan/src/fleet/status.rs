//! Builds the status of a resource: instances, Services and conditions, with a reason for every problem.

use tandem_api::FleetStatus;
use tandem_api::InstanceName;
use tandem_api::condition::{Condition, rfc3339};
use tandem_api::instances::{LinkSummary, MemberStatus, ServiceStatus, SyncMode};
use tandem_proto::status::{InstanceStatus, LinkStatus};

use super::archive::period;
use super::conditions::conditions;
use super::groups::{active_members, groups};
use super::obstacles::add_obstacles;
use super::state::GroupState;
use super::status_input::StatusInput;
use crate::contact::to_address;
use crate::diagnosis::{trouble, why_silent, with_probe_error};
use crate::election::{ElectionInput, refusal};
use crate::observed::{InstanceObservation, Observed, Process};
use crate::outcome::Waiting;
use crate::reach::{ROLE_UNREACHABLE, is_out_of_reach};
use crate::timing::Timing;

/// Returns the status to publish.
pub(super) fn build(
    input: &StatusInput<'_>,
    waits_for: &[Waiting],
    previous: &[Condition],
) -> FleetStatus {
    let members: Vec<MemberStatus> = input
        .groups
        .iter()
        .flat_map(|state| {
            state
                .participants
                .iter()
                .filter(move |name| !name.is_successor() || state.instances.contains(name))
                .map(move |name| member(input, state, name))
        })
        .collect();
    let services = input
        .services
        .iter()
        .map(|(name, targets)| ServiceStatus {
            name: name.to_string(),
            address: String::new(),
            targets: targets.iter().map(InstanceName::to_string).collect(),
        })
        .collect();
    let writers: Vec<&str> = input
        .groups
        .iter()
        .filter(|state| state.takes_clients)
        .filter_map(|state| state.decision.state.serving())
        .map(InstanceName::as_str)
        .collect();
    let epochs: Vec<String> = input
        .groups
        .iter()
        .map(|state| {
            state
                .decision
                .state
                .epoch()
                .map_or("-".into(), |epoch| epoch.to_string())
        })
        .collect();
    let server_ids: Vec<String> = input
        .groups
        .iter()
        .map(|state| state.spec.server_id.to_string())
        .collect();
    let followers = input
        .groups
        .iter()
        .flat_map(|state| &state.decision.followers);
    let groups = groups(input);
    FleetStatus {
        observed_generation: input.fleet.generation,
        observed_at: rfc3339(input.now_ms),
        operator_lease: None,
        password_by_default: false,
        duplication: None,
        backup: None,
        verification: None,
        archive: period(input.fleet, input.observed),
        conditions: add_obstacles(input, conditions(input, previous), previous),
        writers: writers.join(","),
        epochs: epochs.join("/"),
        server_ids: server_ids.join("/"),
        lag_records: members
            .iter()
            .map(|member| member.lag_records)
            .max()
            .unwrap_or(0),
        replicas: followers.count() as u32,
        sync_mode: Some(sync_mode(input)),
        active_members: active_members(input, &groups),
        groups,
        members,
        services,
        unused_volumes: Vec::new(),
        unmerged_volumes: Vec::new(),
        waits_for: waits_for.iter().map(Waiting::to_string).collect(),
        last_failover: None,
        last_failure: None,
    }
}

/// Returns `Quorum` if all groups that take clients are in that mode.
fn sync_mode(input: &StatusInput<'_>) -> SyncMode {
    let mut masters = input
        .groups
        .iter()
        .filter(|state| state.spec.takes_clients());
    let is_quorum = masters.all(|state| {
        state
            .claim
            .map_or(state.spec.is_quorum, |it| it.electorate.is_some())
    });
    if is_quorum {
        SyncMode::Quorum
    } else {
        SyncMode::Async
    }
}

/// Returns the oldest result of an instance's audits, once each has one.
fn copies_equal_at(status: &InstanceStatus) -> Option<String> {
    let audits = status.receivers.iter().filter_map(|it| it.audit.as_ref());
    audits.map(|it| it.equal_at_ms).min()?.map(rfc3339)
}

fn member(input: &StatusInput<'_>, state: &GroupState<'_>, name: &InstanceName) -> MemberStatus {
    let timing = &input.fleet.timing;
    let mut member = MemberStatus {
        name: name.to_string(),
        slot: state.spec.name.to_string(),
        server_id: state.spec.server_id.0,
        role: "absent".into(),
        reason: why_silent(input.observed, name, timing).unwrap_or_default(),
        ..MemberStatus::default()
    };
    let Some(seen) = input.observed.instances.get(name) else {
        let trouble = trouble(input.observed, name, timing);
        member.trouble = trouble.map(|trouble| format!("{trouble}. {}", trouble.remedy()));
        return member;
    };
    if !seen.address.host.is_empty() {
        member.address = seen.address.to_string();
    }
    let placement = &seen.placement;
    member.node.clone_from(&placement.node);
    member.pod_ip = placement.node.as_ref().map(|_| seen.address.host.clone());
    member.outdated.clone_from(&placement.outdated);
    member.leaving = placement.leaving_reason().map(ToString::to_string);
    let trouble = placement.trouble.as_ref();
    member.trouble = trouble.map(|trouble| format!("{trouble}. {}", trouble.remedy()));
    if let Some(status) = seen.last_status() {
        describe(&mut member, status, input.observed);
        let internal = status.contacts.internal.clone().map(|mut contact| {
            if contact.host.is_empty() {
                contact.host.clone_from(&seen.address.host);
            }
            contact
        });
        member.internal_address = internal
            .filter(|it| !it.host.is_empty())
            .as_ref()
            .map(to_address);
        member.external_address = status.contacts.external.as_ref().map(to_address);
        member.copies_equal_at = copies_equal_at(status);
    }
    if let Some(status) = seen.fresh_status(timing) {
        member.reason = restrictions(seen);
        member.lag_records = member.lag_records.max(input.backlog(status));
        let is_primary = state.decision.state.primary() == Some(name);
        if member.eligible
            && !is_primary
            && let Some(refused) = why_not_promoted(input, state, name)
        {
            member.eligible = false;
            if member.reason.is_empty() {
                member.reason = refused;
            }
        }
    } else {
        member.role = role_of_silent(seen, timing).into();
        if is_out_of_reach(name, input.observed, timing) {
            member.role = ROLE_UNREACHABLE.into();
            let phrase = "does not answer the operator, but others see no failure";
            member.reason = with_probe_error(phrase, seen);
        }
        member.writable = false;
        member.eligible = false;
        member.silent_ms = Some(seen.silent_ms);
        for link in &mut member.links {
            link.state = "unknown".into();
            link.progress = None;
        }
        let claimed = state.claim.filter(|claim| claim.instance == *name);
        member.epoch = claimed.map_or(member.epoch, |claim| claim.epoch.0);
    }
    member
}

/// Returns why an instance would not be promoted although its data is complete.
fn why_not_promoted(
    input: &StatusInput<'_>,
    state: &GroupState<'_>,
    name: &InstanceName,
) -> Option<String> {
    let electorate = state.claim.and_then(|it| it.electorate.as_ref());
    let election = ElectionInput {
        candidates: &[],
        group: &state.participants,
        server_id: state.spec.server_id,
        holder: None,
        passed: &[],
        electorate: electorate.filter(|_| state.spec.is_quorum),
    };
    refusal(name, election, input.observed, &input.fleet.timing)
}

fn describe(member: &mut MemberStatus, status: &InstanceStatus, observed: &Observed) {
    member.role = status.role.as_str().into();
    member.server_id = status.server_id.0;
    member.epoch = status.epoch.0;
    member.incarnation.clone_from(&status.incarnation);
    member.instance_id = Some(status.instance_id.to_string());
    member.pid = Some(status.pid);
    member.writable = status.writable;
    member.eligible = status.eligible && !status.volume_full;
    let positions: Vec<String> = status
        .databases
        .iter()
        .map(|database| {
            format!(
                "{}={}:{}",
                database.database, database.segment, database.offset
            )
        })
        .collect();
    member.position = positions.join(" ");
    member.lag_records = status
        .links
        .iter()
        .map(|link| link.lag_records)
        .max()
        .unwrap_or(0);
    member.links = status
        .links
        .iter()
        .map(|link| summarise(link, observed))
        .collect();
}

/// Returns why a reachable instance refuses writes or cannot be promoted.
fn restrictions(seen: &InstanceObservation) -> String {
    let Some(status) = seen.last_status() else {
        return String::new();
    };
    let is_writer = status.role.is_primary();
    let not_writable = status.not_writable_reason.iter().filter(|_| is_writer);
    let full = (status.volume_full && !is_writer).then_some("no space left on its volume");
    let reasons: Vec<&str> = not_writable
        .chain(&status.not_eligible_reason)
        .map(String::as_str)
        .chain(full)
        .collect();
    reasons.join("; ")
}

fn summarise(link: &LinkStatus, observed: &Observed) -> LinkSummary {
    let source = observed.name_at(&link.host, link.port).map_or_else(
        || format!("{}:{}", link.host, link.port),
        InstanceName::to_string,
    );
    LinkSummary {
        kind: link.kind.as_str().into(),
        source,
        state: link.state.as_str().into(),
        lag_records: link.lag_records,
        last_contact_ms: link.last_contact_ms,
        full_resyncs: link.full_resyncs,
        partial_resyncs: link.partial_resyncs,
        progress: link.transfer.as_ref().map(ToString::to_string),
        reason: link.reason.clone(),
    }
}

fn role_of_silent(seen: &InstanceObservation, timing: &Timing) -> &'static str {
    match &seen.process {
        Process::Absent if seen.placement.fenced => "stopped",
        Process::Absent => "absent",
        Process::Exited { .. } => "exited",
        // A new operator cannot tell a young process that hangs from one that starts.
        Process::Running { .. } if seen.is_starting(timing) && seen.predates_operator => "unknown",
        Process::Running { .. } if seen.is_starting(timing) => "starting",
        Process::Running { .. } if seen.silent_ms >= timing.hang_ms => "hung",
        Process::Running { .. } | Process::Unknown => "unknown",
    }
}

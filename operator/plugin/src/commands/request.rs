//! Submits a request as an annotation and follows its progress.
//!
//! ```text
//! asked ─▶ taken (annotation removed) ─▶ served (the group has a new primary) ─▶ restored
//!    └───▶ refused (an event says why)
//! ```

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::api::core::v1::Event;
use tandem_api::GroupName;
use tandem_api::instances::{FleetStatus, LinkSummary};
use tandem_kubernetes::desired::request_annotation;
use tandem_operator_core::error::chain;
use tandem_operator_core::view;
use tandem_plan::events::Reason;
use tandem_plan::request::{Request, RequestKind};
use tandem_plan::suffix::SUFFIX_RW;
use tandem_proto::Epoch;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::args::RoleChange;
use crate::cluster::api::{Cluster, Resource, Specification, status_of};
use crate::cluster::snapshot::Snapshot;
use crate::error::Error;

/// Interval between two polls.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time to wait for a refusal event after the annotation is removed.
const REFUSAL_GRACE: Duration = Duration::from_secs(3);
/// The operator takes a recent change of master for the answer, so that it never serves one request twice.
const TOO_SOON: &str =
    "the primary had just changed; repeat the request in ten seconds, or name a replica with --to";

/// A user request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Moves the primary role of a group without losing a write.
    Switchover(GroupName, Option<String>),
    /// Promotes a replica without waiting for the old primary.
    Failover(GroupName, Option<String>),
    /// Starts a full resync of an instance.
    Resync(String),
}

impl Action {
    fn request(&self) -> Request {
        let of_slot = |slot: &GroupName, to: &Option<String>| match to {
            Some(to) => format!("{slot}={to}"),
            None => slot.to_string(),
        };
        let (kind, text) = match self {
            Self::Switchover(slot, to) => (RequestKind::Switchover, of_slot(slot, to)),
            Self::Failover(slot, to) => (RequestKind::Failover, of_slot(slot, to)),
            Self::Resync(instance) => (RequestKind::Resync, instance.clone()),
        };
        Request { kind, text }
    }

    fn annotation(&self) -> String {
        request_annotation(self.request().kind)
    }
}

/// Progress of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// The annotation is still on the resource.
    Asked,
    /// The operator has accepted or refused the request.
    Taken,
    /// The new primary serves the clients of the group.
    Served,
    /// All instances replicate again.
    Restored,
}

impl Stage {
    fn as_str(self) -> &'static str {
        match self {
            Self::Asked => "the operator is processing the request",
            Self::Taken => "the operator has accepted the request",
            Self::Served => "the new primary accepts clients",
            Self::Restored => "all instances are replicating again",
        }
    }
}

/// State of the group or instance before the request.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Before {
    epoch: Epoch,
    full_resyncs: u64,
}

/// Runs a switchover or a failover.
pub(crate) async fn change_role(
    cluster: &Cluster,
    asked: RoleChange,
    action: fn(GroupName, Option<String>) -> Action,
) -> Result<(), Error> {
    let slot = match asked.slot {
        Some(slot) => slot,
        None => only_slot(&cluster.resource(&asked.name).await?)?,
    };
    run(cluster, &asked.name, &action(slot, asked.to), asked.timeout).await
}

/// Returns the group of a resource that has only one.
fn only_slot(object: &Resource) -> Result<GroupName, Error> {
    let slots = status_of(object)?.group_names();
    let only = slots.first().filter(|_| slots.len() == 1);
    only.and_then(|slot| GroupName::parse(slot).ok())
        .ok_or_else(|| {
            let remedy = format!("name one after the resource: {}", slots.join(", "));
            Error::invalid("the resource has several groups", remedy)
        })
}

/// Submits the request, and follows it until it completes or times out.
pub(crate) async fn run(
    cluster: &Cluster,
    name: &str,
    action: &Action,
    timeout: Duration,
) -> Result<(), Error> {
    let object = cluster.resource(name).await?;
    check(action, &object)?;
    let snapshot = Snapshot::take_with_operator(cluster, name).await?;
    if let Some(since) = &snapshot.no_operator_since {
        return Err(Error::NoOperator(since.clone()));
    }
    let before = Before {
        epoch: epoch(action, &snapshot),
        full_resyncs: full_resyncs(action, &snapshot.status),
    };
    let mut printed: BTreeSet<String> = cluster.events(name).await?.iter().map(key).collect();
    let request = action.request();
    cluster
        .annotate(name, &action.annotation(), &request.text)
        .await?;
    view::put(&format!("asked: {request}\n"));
    let asked_at = Instant::now();
    let (mut taken_at, mut is_answered) = (None, false);
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let is_late = asked_at.elapsed() >= timeout;
        let look = look(cluster, name, action).await;
        let (pending, snapshot, events) = match look {
            Ok(look) => look,
            // The API server may be briefly unavailable, so retry until the timeout.
            Err(error) if is_late => return Err(error),
            Err(error) => {
                tracing::debug!(error = %chain(&error), "failed to read the resource");
                continue;
            }
        };
        for event in events.iter().filter(|event| printed.insert(key(event))) {
            let reason = event.reason.as_deref().unwrap_or_default();
            let message = event.message.as_deref().unwrap_or_default();
            if reason == Reason::RequestRefused.to_string() {
                return Err(Error::Refused(message.into()));
            }
            is_answered |= reason == Reason::RequestDone.to_string();
            view::put(&format!(
                "{:>7.1} s  {reason}: {message}\n",
                asked_at.elapsed().as_secs_f64()
            ));
        }
        if !pending && taken_at.is_none() {
            taken_at = Some(Instant::now());
        }
        let stage = judge(action, &before, pending, &snapshot);
        let is_settled = taken_at.is_some_and(|taken| taken.elapsed() >= REFUSAL_GRACE);
        if stage == Stage::Restored && (is_settled || !matches!(action, Action::Resync(_))) {
            view::put(&ending(action, &snapshot));
            return Ok(());
        }
        let has_stayed = slot_of(action).is_some() && epoch(action, &snapshot) == before.epoch;
        if is_answered && is_settled && has_stayed {
            return Err(Error::Refused(TOO_SOON.into()));
        }
        if is_late && stage == Stage::Served {
            view::put(&ending(action, &snapshot));
            view::put(&format!(
                "not complete yet: {}\n",
                snapshot.status.waits_for.join("; ")
            ));
            return Ok(());
        }
        if is_late {
            return Err(Error::Deadline {
                waited: timeout,
                state: stage.as_str().into(),
            });
        }
    }
}

async fn look(
    cluster: &Cluster,
    name: &str,
    action: &Action,
) -> Result<(bool, Snapshot, Vec<Event>), Error> {
    let object = cluster.resource(name).await?;
    let pending = asked_of(&object, &action.annotation()).is_some();
    let snapshot = Snapshot::take(cluster, name).await?;
    let events = cluster.events(name).await?;
    Ok((pending, snapshot, events))
}

/// Identifies one occurrence of an event.
fn key(event: &Event) -> String {
    format!(
        "{} {}",
        event.metadata.uid.as_deref().unwrap_or_default(),
        event
            .metadata
            .resource_version
            .as_deref()
            .unwrap_or_default()
    )
}

fn asked_of<'a>(object: &'a Resource, annotation: &str) -> Option<&'a str> {
    let annotations = object.metadata.annotations.as_ref()?;
    annotations.get(annotation).map(String::as_str)
}

/// Rejects invalid requests without involving the operator.
fn check(action: &Action, object: &Resource) -> Result<(), Error> {
    let invalid = |problem: String, remedy: &str| Err(Error::invalid(problem, remedy));
    let name = object.metadata.name.clone().unwrap_or_default();
    if object.spec.pause {
        return invalid(
            format!("`{name}` is paused"),
            "set spec.pause to false first",
        );
    }
    for kind in RequestKind::ALL {
        if let Some(text) = asked_of(object, &request_annotation(kind)) {
            return invalid(
                format!(
                    "there is already a request for `{name}`: `{} {text}`",
                    kind.as_str()
                ),
                "wait until the operator has processed it, or remove the annotation",
            );
        }
    }
    let status = status_of(object)?;
    let (target, slot) = match action {
        Action::Switchover(slot, to) | Action::Failover(slot, to) => {
            (to.as_ref(), Some(slot.as_str()))
        }
        Action::Resync(instance) => (Some(instance), None),
    };
    let groups = status.group_names();
    if let Some(slot) = slot.filter(|slot| !groups.contains(slot)) {
        return invalid(
            format!("there is no group `{slot}`"),
            &format!("there are {}", groups.join(", ")),
        );
    }
    if let Some(target) = target {
        known(target, slot, &object.spec, status)?;
        if slot.is_some() && status.member(target).is_some_and(|member| member.writable) {
            return invalid(
                format!("`{target}` is already the primary of its group"),
                "choose a replica, or omit `--to`",
            );
        }
    }
    Ok(())
}

/// Checks that an instance exists, and belongs to `slot` if one is given.
pub(crate) fn known(
    target: &str,
    slot: Option<&str>,
    spec: &Specification,
    status: &FleetStatus,
) -> Result<(), Error> {
    let of_slot: Vec<&str> = status
        .members
        .iter()
        .filter(|member| slot.is_none_or(|slot| member.slot == slot))
        .map(|member| member.name.as_str())
        .collect();
    if of_slot.contains(&target) {
        return Ok(());
    }
    let in_slot = slot.map_or_else(String::new, |slot| format!(" in group {slot}"));
    let replicas = spec.replicas_per_master;
    let replicas = replicas.map(|number| format!(" ({number} replicas per group)"));
    Err(Error::invalid(
        format!("there is no instance `{target}`{in_slot}"),
        format!(
            "there are {}{}",
            of_slot.join(", "),
            replicas.unwrap_or_default()
        ),
    ))
}

fn slot_of(action: &Action) -> Option<&str> {
    match action {
        Action::Switchover(slot, _) | Action::Failover(slot, _) => Some(slot.as_str()),
        Action::Resync(_) => None,
    }
}

fn epoch(action: &Action, snapshot: &Snapshot) -> Epoch {
    let claim = slot_of(action).and_then(|slot| snapshot.claim(slot));
    claim.map_or(Epoch::NONE, |claim| claim.epoch)
}

fn links_of<'a>(action: &Action, status: &'a FleetStatus) -> &'a [LinkSummary] {
    let Action::Resync(instance) = action else {
        return &[];
    };
    status.member(instance).map_or(&[], |member| &member.links)
}

fn full_resyncs(action: &Action, status: &FleetStatus) -> u64 {
    links_of(action, status)
        .iter()
        .map(|link| link.full_resyncs)
        .sum()
}

/// Derives the progress of a request from the resource.
fn judge(action: &Action, before: &Before, pending: bool, snapshot: &Snapshot) -> Stage {
    let unserved = if pending { Stage::Asked } else { Stage::Taken };
    let status = &snapshot.status;
    if let Action::Resync(_) = action {
        let links = links_of(action, status);
        let is_over = full_resyncs(action, status) > before.full_resyncs
            && links.iter().all(|link| link.state == "streaming");
        return if is_over && !pending {
            Stage::Restored
        } else {
            unserved
        };
    }
    let slot = slot_of(action).unwrap_or_default();
    let Some(claim) = snapshot.claim(slot) else {
        return unserved;
    };
    let member = status.member(&claim.instance);
    let mut services = status.services.iter();
    let suffix = if status.groups.len() == 1 {
        SUFFIX_RW
    } else {
        slot
    };
    let serves = match services
        .find(|service| service.name == format!("{}-{suffix}", snapshot.name))
    {
        Some(service) => {
            let writes = member.is_some_and(|member| member.writable);
            writes && service.targets.first() == Some(&claim.instance)
        }
        // A hub takes no clients.
        None => member
            .is_some_and(|member| Epoch(member.epoch) == claim.epoch && member.role != "replica"),
    };
    if claim.epoch <= before.epoch || !serves {
        return unserved;
    }
    let report = snapshot
        .last_failover_report
        .as_ref()
        .filter(|report| report.start.group.as_str() == slot)
        .filter(|report| report.start.epoch == claim.epoch);
    if !pending && (status.holds("Ready") || report.is_some_and(|report| report.closed)) {
        Stage::Restored
    } else {
        Stage::Served
    }
}

fn ending(action: &Action, snapshot: &Snapshot) -> String {
    let Some(slot) = slot_of(action) else {
        return "done: the full resync is complete\n".into();
    };
    let report = snapshot
        .last_failover_report
        .as_ref()
        .filter(|report| report.start.group.as_str() == slot);
    let writer = snapshot
        .claim(slot)
        .map_or("no instance", |claim| claim.instance.as_str());
    match report {
        Some(report) => format!("done: {}\n", report.headline()),
        None => format!("done: {writer} is the primary of group {slot}\n"),
    }
}

#[cfg(test)]
mod tests;

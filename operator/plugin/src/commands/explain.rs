//! `kubectl tandem explain`: shows the last failover, what the operator waits for, and what would happen if a primary
//! failed now. It only renders what the operator has recorded.

use std::fmt::Write as _;

use tandem_api::ShardedCluster;
use tandem_api::hub_cluster::HUB;
use tandem_api::instances::{MemberStatus, SyncMode};
use tandem_operator_core::view;
use tandem_plan::report::FailoverReport;
use tandem_proto::status::quorum::majority_of;

use super::sharded::Overview;
use crate::cluster::api::Cluster;
use crate::cluster::snapshot::{EventSnapshot, Snapshot};
use crate::error::Error;

/// Number of recent events to show.
const EVENTS_SHOWN: usize = 15;

pub(crate) async fn run(cluster: &Cluster, name: &str) -> Result<(), Error> {
    if let Some(object) = cluster.sharded(name).await? {
        view::put(&of_cluster(cluster, &object).await?);
        return Ok(());
    }
    let snapshot = Snapshot::take_with_events(cluster, name).await?;
    view::put(&render(&snapshot));
    Ok(())
}

/// Renders the status of a cluster, why shards are not ready, and the events.
pub(super) async fn of_cluster(
    cluster: &Cluster,
    object: &ShardedCluster,
) -> Result<String, Error> {
    let overview = Overview::take(cluster, object).await?;
    let mut text = overview.render();
    for shard in overview.status.shards.iter().filter(|it| !it.ready) {
        let (name, found) = (&shard.name, cluster.resource(&shard.name).await);
        let why = match found.map(|it| it.status.unwrap_or_default()) {
            Ok(status) => status.condition("Ready").map(|it| it.message.clone()),
            Err(error) => Some(error.to_string()),
        };
        let why = why.unwrap_or_else(|| "it has no status yet".into());
        let _ = writeln!(
            text,
            "\nNOT READY  {name}: {why}\n  `kubectl tandem explain {name}` has the details"
        );
    }
    events(
        &mut text,
        &EventSnapshot::all(cluster, &overview.name).await?,
    );
    Ok(text)
}

pub(crate) fn render(snapshot: &Snapshot) -> String {
    let mut text = snapshot.warning().unwrap_or_default();
    let _ = writeln!(
        text,
        "{} in namespace {}, as of {}",
        snapshot.name, snapshot.namespace, snapshot.status.observed_at
    );
    conditions(&mut text, snapshot);
    waiting(&mut text, snapshot);
    for slot in snapshot.status.group_names() {
        outlook(&mut text, snapshot, slot);
    }
    match (
        &snapshot.last_failover_report,
        &snapshot.status.last_failover,
    ) {
        (Some(report), _) => failover(&mut text, "LAST FAILOVER", report),
        (None, Some(summary)) => {
            let _ = writeln!(
                text,
                "\nLAST FAILOVER  group {}: {} ({}) -> {}, epoch {}; its report ({}) was deleted",
                summary.slot,
                summary.from,
                summary.cause,
                summary.to,
                summary.epoch,
                summary.report
            );
        }
        (None, None) => text.push_str("\nLAST FAILOVER  none\n"),
    }
    if let Some(report) = &snapshot.earlier_failure_report {
        failover(&mut text, "LAST FAILURE", report);
    }
    events(&mut text, &snapshot.events);
    text
}

fn conditions(text: &mut String, snapshot: &Snapshot) {
    text.push_str("\nCONDITIONS\n");
    for condition in &snapshot.status.conditions {
        let _ = write!(
            text,
            "  {:<16} {:<8} {:<20} since {}",
            condition.kind,
            condition.status.as_str(),
            condition.reason,
            condition.last_transition_time
        );
        if !condition.message.is_empty() {
            let _ = write!(text, "\n    {}", condition.message);
        }
        text.push('\n');
    }
}

fn waiting(text: &mut String, snapshot: &Snapshot) {
    text.push_str("\nWAITS FOR\n");
    if snapshot.no_operator_since.is_some() {
        text.push_str("  an operator: none is running\n");
    }
    if snapshot.pause {
        text.push_str("  spec.pause to be removed: the operator only observes until then\n");
    }
    if snapshot.status.observed_generation < snapshot.generation {
        let _ = writeln!(
            text,
            "  the operator: it has seen generation {} of {}",
            snapshot.status.observed_generation, snapshot.generation
        );
    }
    for waiting in &snapshot.status.waits_for {
        let _ = writeln!(text, "  {waiting}");
    }
    if text.ends_with("FOR\n") {
        text.push_str("  nothing\n");
    }
}

/// Describes the primary of a group and its possible successors.
fn outlook(text: &mut String, snapshot: &Snapshot, slot: &str) {
    let members: Vec<&MemberStatus> = snapshot
        .status
        .members
        .iter()
        .filter(|member| member.slot == slot)
        .collect();
    let claim = snapshot.claim(slot);
    let owner = claim.map(|claim| claim.instance.as_str());
    let _ = write!(text, "\nGROUP {slot}  ");
    match claim {
        Some(claim) => {
            let _ = writeln!(text, "primary {}, epoch {}", claim.instance, claim.epoch);
        }
        None => text.push_str("no primary yet\n"),
    }
    if let Some(line) = in_terms_of_pika(snapshot, slot) {
        let _ = writeln!(text, "  {line}");
    }
    for member in &members {
        let _ = write!(text, "  {:<20} {:<14}", member.name, member.role);
        text.push_str(&describe_member(member, owner));
        for link in &member.links {
            let _ = write!(
                text,
                "; {} link from {} {}",
                link.kind, link.source, link.state
            );
            if !link.reason.is_empty() {
                let _ = write!(text, " ({})", link.reason);
            }
        }
        text.push('\n');
    }
    let could = members
        .iter()
        .filter(|member| owner != Some(member.name.as_str()) && member.eligible)
        .min_by_key(|member| member.lag_records);
    let blocked = snapshot.status.condition("FailoverBlocked");
    let survivors = members
        .iter()
        .filter(|member| owner != Some(member.name.as_str()) && member.silent_ms.is_none())
        .count();
    let lacks_majority = snapshot.status.sync_mode == Some(SyncMode::Quorum)
        && slot != HUB
        && survivors < majority_of(members.len());
    let mut groups = snapshot.status.groups.iter();
    let elects = groups.any(|it| it.name == slot && it.elections == "Automatic");
    match could {
        Some(_) if elects && !lacks_majority => {
            text.push_str("  if the primary failed now: the voters would elect another one\n");
        }
        _ if snapshot.pause || blocked.is_some_and(|it| it.reason == "FailoverPaused") => {
            text.push_str("  if the primary failed now: no replica would be promoted, because failover is paused\n");
        }
        Some(_) if lacks_majority => text.push_str(
            "  if the primary failed now: no majority would be left; writes would wait for another instance\n",
        ),
        Some(member) => {
            let _ = writeln!(
                text,
                "  if the primary failed now: {} would be promoted, {} records behind",
                member.name, member.lag_records
            );
        }
        None if snapshot.status.groups.len() == 1 => text.push_str(
            "  if the primary failed now: no replica could be promoted; clients would wait for its \
             instance or volume\n",
        ),
        None => text.push_str(
            "  if the primary failed now: no replica could be promoted; -rw would route to another group, \
             and this one would wait for its instance or volume\n",
        ),
    }
}

/// Names the command of Pika or `pika_hub` whose work the operator is doing for a group, or did last.
fn in_terms_of_pika(snapshot: &Snapshot, slot: &str) -> Option<&'static str> {
    let groups = &snapshot.status.groups;
    let group = groups.iter().find(|group| group.name == slot)?;
    let is_member = slot != HUB && groups.iter().any(|group| group.name == HUB);
    let last = snapshot.status.last_failover.as_ref();
    let was_replaced =
        last.is_some_and(|last| last.slot == slot && !last.from.is_empty() && last.from != last.to);
    match group.state.as_str() {
        "Joining" => Some("it joins with the data of the hub (`copy` in pika_hub)"),
        "Syncing" => Some("its primary is being repaired by a full resync (`slaveof` in Pika)"),
        "LostPlace" => Some("its primary needs a full resync (`slaveof` in Pika)"),
        _ if is_member && was_replaced => {
            Some("its primary was replaced and the server id kept (`transfer` in pika_hub)")
        }
        _ => None,
    }
}

fn describe_member(member: &MemberStatus, owner: Option<&str>) -> String {
    let is_owner = owner == Some(member.name.as_str());
    let word = match (is_owner, member.writable, member.eligible) {
        (true, true, _) => "writes".to_string(),
        (true, false, _) => "does not accept writes".to_string(),
        (false, _, true) => format!("can be promoted, {} records behind", member.lag_records),
        (false, _, false) => "cannot be promoted".to_string(),
    };
    let why = member.trouble.as_ref().unwrap_or(&member.reason);
    if why.is_empty() {
        word
    } else {
        format!("{word}: {why}")
    }
}

fn failover(text: &mut String, title: &str, report: &FailoverReport) {
    let start = &report.start;
    let _ = writeln!(
        text,
        "\n{title}  {}\n  {}",
        report.started_at,
        report.headline()
    );
    if !start.witnesses.is_empty() {
        text.push_str("  witnesses\n");
        for witness in &start.witnesses {
            let _ = writeln!(text, "    {witness}");
        }
    }
    if !start.candidates.is_empty() {
        text.push_str("  candidates\n");
        for candidate in &start.candidates {
            let _ = writeln!(
                text,
                "    {:<20} {} records of its group, {} in all{}",
                candidate.instance.as_str(),
                candidate.own_records,
                candidate.total_records,
                if candidate.refused.is_empty() {
                    ": chosen".to_string()
                } else {
                    format!(": {}", candidate.refused)
                }
            );
        }
    }
    text.push_str("  milliseconds since the last answer of the old primary\n");
    for time in &report.phases {
        let _ = writeln!(text, "    {:<14} {:>7}", time.phase.as_str(), time.ms);
    }
    if let Some(records) = report.collected_records {
        let _ = writeln!(
            text,
            "  fetched {records} missing records before it accepted clients"
        );
    }
    if !report.closed {
        text.push_str("  recovery is still in progress\n");
    }
}

fn events(text: &mut String, events: &[EventSnapshot]) {
    text.push_str("\nEVENTS\n");
    let skipped = events.len().saturating_sub(EVENTS_SHOWN);
    for event in events.iter().skip(skipped) {
        // Each phase of a failover has an event with the same headline.
        let is_repeated = event.reason.starts_with("Failover") && text.contains(&event.message);
        let message = if is_repeated {
            "(as above)"
        } else {
            &event.message
        };
        let _ = writeln!(
            text,
            "  {} {:<7} {:<18} {message}",
            event.at, event.severity, event.reason
        );
    }
    if events.is_empty() {
        text.push_str("  none are kept\n");
    }
}

#[cfg(test)]
mod tests;

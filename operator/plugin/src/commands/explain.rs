//! `kubectl tandem explain`: shows the last failover, what the operator waits for, and what would happen if a primary
//! failed now. It only renders what the operator has recorded.

use std::fmt::Write as _;

use tandem_api::hub_cluster::HUB;
use tandem_api::instances::MemberStatus;
use tandem_operator_core::view;
use tandem_plan::report::FailoverReport;

use crate::cluster::api::Cluster;
use crate::cluster::snapshot::Picture;
use crate::error::Error;

/// Number of recent events to show.
const EVENTS_SHOWN: usize = 15;

pub(crate) async fn run(cluster: &Cluster, name: &str) -> Result<(), Error> {
    let picture = Picture::take_with_events(cluster, name).await?;
    view::put(&render(&picture));
    Ok(())
}

pub(crate) fn render(picture: &Picture) -> String {
    let mut text = picture.warning().unwrap_or_default();
    let _ = writeln!(
        text,
        "{} in namespace {}, as of {}",
        picture.name, picture.namespace, picture.status.observed_at
    );
    conditions(&mut text, picture);
    waiting(&mut text, picture);
    for slot in picture.status.group_names() {
        outlook(&mut text, picture, slot);
    }
    match (&picture.last_failover_report, &picture.status.last_failover) {
        (Some(report), _) => past(&mut text, "LAST FAILOVER", report),
        (None, Some(summary)) => {
            let _ = writeln!(
                text,
                "\nLAST FAILOVER  slot {}: {} ({}) -> {}, epoch {}; its report ({}) was deleted",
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
    if let Some(report) = &picture.earlier_failure_report {
        past(&mut text, "LAST FAILURE", report);
    }
    events(&mut text, picture);
    text
}

fn conditions(text: &mut String, picture: &Picture) {
    text.push_str("\nCONDITIONS\n");
    for condition in &picture.status.conditions {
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

fn waiting(text: &mut String, picture: &Picture) {
    text.push_str("\nWAITS FOR\n");
    if picture.no_operator_since.is_some() {
        text.push_str("  an operator: none is running\n");
    }
    if picture.pause {
        text.push_str("  spec.pause to be removed: the operator only observes until then\n");
    }
    if picture.status.observed_generation < picture.generation {
        let _ = writeln!(
            text,
            "  the operator: it has seen generation {} of {}",
            picture.status.observed_generation, picture.generation
        );
    }
    for waiting in &picture.status.waits_for {
        let _ = writeln!(text, "  {waiting}");
    }
    if text.ends_with("FOR\n") {
        text.push_str("  nothing\n");
    }
}

/// Describes the primary of a slot and its possible successors.
fn outlook(text: &mut String, picture: &Picture, slot: &str) {
    let members: Vec<&MemberStatus> = picture
        .status
        .members
        .iter()
        .filter(|member| member.slot == slot)
        .collect();
    let claim = picture.claims.iter().find(|claim| claim.slot == slot);
    let owner = claim.map(|claim| claim.instance.as_str());
    let _ = write!(text, "\nSLOT {slot}  ");
    match claim {
        Some(claim) => {
            let _ = writeln!(text, "master {}, epoch {}", claim.instance, claim.epoch);
        }
        None => text.push_str("no master yet\n"),
    }
    if let Some(line) = in_terms_of_pika(picture, slot) {
        let _ = writeln!(text, "  {line}");
    }
    for member in &members {
        let _ = write!(text, "  {:<20} {:<14}", member.name, member.role);
        text.push_str(&standing(member, owner));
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
    let blocked = picture.status.condition("FailoverBlocked");
    match could {
        _ if picture.pause || blocked.is_some_and(|it| it.reason == "FailoverPaused") => {
            text.push_str("  if the master failed now: no replica would be promoted, because failover is paused\n");
        }
        Some(member) => {
            let _ = writeln!(
                text,
                "  if the master failed now: {} would be promoted, {} records behind",
                member.name, member.lag_records
            );
        }
        None => text.push_str(
            "  if the master failed now: no replica could be promoted; -rw would route to another slot, \
             and this one would wait for its instance or volume\n",
        ),
    }
}

/// Names the command of Pika or `pika_hub` whose work the operator is doing for a slot, or did last.
fn in_terms_of_pika(picture: &Picture, slot: &str) -> Option<&'static str> {
    let groups = &picture.status.groups;
    let group = groups.iter().find(|group| group.name == slot)?;
    let is_member = slot != HUB && groups.iter().any(|group| group.name == HUB);
    let last = picture.status.last_failover.as_ref();
    let was_replaced =
        last.is_some_and(|last| last.slot == slot && !last.from.is_empty() && last.from != last.to);
    match group.state.as_str() {
        "Joining" => Some("it joins with the data of the hub (`copy` in pika_hub)"),
        "Syncing" => Some("its master is being repaired by a full resync (`slaveof` in Pika)"),
        "LostPlace" => Some("its master needs a full resync (`slaveof` in Pika)"),
        _ if is_member && was_replaced => {
            Some("its master was replaced and the server id kept (`transfer` in pika_hub)")
        }
        _ => None,
    }
}

fn standing(member: &MemberStatus, owner: Option<&str>) -> String {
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

fn past(text: &mut String, title: &str, report: &FailoverReport) {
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
    text.push_str("  milliseconds since the last answer of the old master\n");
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

fn events(text: &mut String, picture: &Picture) {
    text.push_str("\nEVENTS\n");
    let skipped = picture.events.len().saturating_sub(EVENTS_SHOWN);
    for event in picture.events.iter().skip(skipped) {
        let _ = writeln!(
            text,
            "  {} {:<7} {:<18} {}",
            event.at, event.severity, event.reason, event.message
        );
    }
    if picture.events.is_empty() {
        text.push_str("  none are kept\n");
    }
}

#[cfg(test)]
mod tests;

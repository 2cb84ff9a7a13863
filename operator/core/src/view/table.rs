//! Renders a status as a table.

use std::fmt::Write as _;

use tandem_api::instances::{GatewayStatus, GroupStatus, LinkSummary, MemberStatus};
use tandem_api::{Condition, ConditionStatus, FleetStatus};

use super::mode::describe_mode;

const GROUP_HEAD: [&str; 5] = ["GROUP", "STATE", "PRIMARY", "LAG", "REASON"];
const REMOTE_HEAD: [&str; 5] = ["REMOTE", "STATE", "WRITER", "LAG", "REASON"];
const HEAD: [&str; 10] = [
    "INSTANCE", "GROUP", "ROLE", "ID", "EPOCH", "ADDRESS", "PID", "LAG", "LINKS", "REASON",
];
/// Index of the column that only the local runtime fills.
const PID: usize = 6;

/// Renders the members, services and conditions, and what the plan waits for.
pub fn render(status: &FleetStatus) -> String {
    let mut rows = vec![HEAD.map(String::from).to_vec()];
    rows.extend(status.members.iter().map(|member| row(status, member)));
    if status.members.iter().all(|member| member.pid.is_none()) {
        for row in &mut rows {
            row.remove(PID);
        }
    }
    let mut text = align(&rows);
    text.push('\n');
    // For two groups, this table would only repeat the table of members.
    if status.groups.len() > 2 {
        let mut rows = vec![GROUP_HEAD.map(String::from).to_vec()];
        rows.extend(status.groups.iter().map(group));
        text.push_str(&align(&rows));
        text.push('\n');
    }
    text.extend(status.duplication.as_ref().map(render_remotes));
    let names = status.services.iter().map(|service| service.name.len());
    let width = names.fold(12, usize::max);
    for service in &status.services {
        let targets = if service.targets.is_empty() {
            "none".into()
        } else {
            service.targets.join(" ")
        };
        let _ = writeln!(
            text,
            "{:<width$} {:<16} -> {targets}",
            service.name, service.address
        );
    }
    for member in &status.members {
        if let Some(time) = &member.copies_equal_at {
            let _ = writeln!(text, "copies of {} last found equal at {time}", member.name);
        }
    }
    for volume in &status.unmerged_volumes {
        let _ = writeln!(text, "{volume} may have writes that are not merged yet");
    }
    if !status.unused_volumes.is_empty() {
        let _ = writeln!(text, "unused volumes: {}", status.unused_volumes.join(" "));
    }
    if let Some(period) = &status.archive
        && let (Some(earliest), Some(latest)) = (&period.earliest_at, &period.latest_at)
    {
        let _ = writeln!(text, "restorable from {earliest} to {latest}");
    }
    if let Some(mode) = describe_mode(status) {
        let _ = writeln!(text, "{mode}");
    }
    text.push_str(&conditions(&status.conditions));
    for group in status
        .groups
        .iter()
        .filter(|it| !it.elections_reason.is_empty())
    {
        let _ = writeln!(
            text,
            "group {} needs the operator to fail over: {}",
            group.name, group.elections_reason
        );
    }
    for waiting in &status.waits_for {
        let _ = writeln!(text, "waits for {waiting}");
    }
    let (latest, failure) = (status.last_failover.as_ref(), status.last_failure.as_ref());
    let earlier = failure.filter(|failure| Some(*failure) != latest);
    for (title, last) in [("last failover", latest), ("last failure", earlier)] {
        let Some(last) = last else { continue };
        let _ = write!(
            text,
            "{title}: group {} {} -> {} ({}), epoch {}",
            last.slot, last.from, last.to, last.cause, last.epoch
        );
        if let Some(ms) = last.outage_ms {
            let _ = write!(text, ", elected after {ms} ms");
        }
        if let Some(ms) = last.rw_switch_ms {
            let _ = write!(text, ", -rw switched after {ms} ms");
        }
        let _ = writeln!(text, "\n  {}", last.report);
        if !last.missing.is_empty() {
            let _ = writeln!(text, "  {}", last.missing);
        }
    }
    text
}

/// Renders all conditions in one line, and the messages of the abnormal ones below it.
pub(super) fn conditions(all: &[Condition]) -> String {
    let brief = |one: &Condition| format!("{}={} ({})", one.kind, one.status.as_str(), one.reason);
    let mut text = all.iter().map(brief).collect::<Vec<_>>().join("  ") + "\n";
    for message in notable(all) {
        let _ = writeln!(text, "{message}");
    }
    text
}

/// Returns the distinct messages of abnormal conditions, and of an update that is over but still has something to say.
fn notable(conditions: &[Condition]) -> Vec<&str> {
    let mut messages: Vec<&str> = Vec::new();
    for condition in conditions {
        let is_good = match condition.kind.as_str() {
            "Progressing" | "Reconciling" | "FailoverBlocked" => ConditionStatus::False,
            _ => ConditionStatus::True,
        };
        let message = condition.message.as_str();
        let is_notable = condition.status != is_good || condition.kind == "Progressing";
        if is_notable && !message.is_empty() && !messages.contains(&message) {
            messages.push(message);
        }
    }
    messages
}

fn row(status: &FleetStatus, member: &MemberStatus) -> Vec<String> {
    let serves_rw = status
        .services
        .iter()
        .any(|service| service.name.ends_with("-rw") && service.targets.contains(&member.name));
    let mark = if serves_rw { "*" } else { "" };
    let role = match member.role.as_str() {
        "double_master" => "primary",
        other => other,
    };
    let links: Vec<String> = member.links.iter().map(link).collect();
    vec![
        format!("{}{mark}", member.name),
        member.slot.clone(),
        role.into(),
        member.server_id.to_string(),
        member.epoch.to_string(),
        member.address.clone(),
        member.pid.map_or_else(String::new, |pid| pid.to_string()),
        member.lag_records.to_string(),
        links.join(" "),
        member.reason.clone(),
    ]
}

fn group(group: &GroupStatus) -> Vec<String> {
    vec![
        group.name.clone(),
        group.state.clone(),
        group.primary.clone().unwrap_or_default(),
        group.lag_records.to_string(),
        group.reason.clone(),
    ]
}

/// Renders the other clusters.
pub fn render_remotes(status: &GatewayStatus) -> String {
    let mut rows = vec![REMOTE_HEAD.map(String::from).to_vec()];
    rows.extend(status.remotes.iter().map(|remote| {
        vec![
            remote.name.clone(),
            remote.state.clone(),
            remote.writer.clone(),
            remote.lag_records.to_string(),
            remote.reason.clone(),
        ]
    }));
    let gateway = status.gateway.as_deref().unwrap_or("none");
    format!(
        "cluster {}, gateway {gateway}\n{}\n",
        status.cluster,
        align(&rows)
    )
}

fn link(link: &LinkSummary) -> String {
    let text = format!("{}<-{}:{}", link.kind, link.source, link.state);
    match &link.progress {
        Some(progress) => format!("{text} ({progress})"),
        None => text,
    }
}

pub fn align(rows: &[Vec<String>]) -> String {
    let columns = rows.first().map_or(0, Vec::len);
    let widths: Vec<usize> = (0..columns)
        .map(|column| {
            rows.iter()
                .filter_map(|row| row.get(column))
                .map(|c| c.chars().count())
                .max()
        })
        .map(|width| width.unwrap_or(0))
        .collect();
    let mut text = String::new();
    for row in rows {
        let cells: Vec<String> = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell:<width$}"))
            .collect();
        text.push_str(cells.join("  ").trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use tandem_api::instances::ServiceStatus;

    use super::*;

    #[test]
    fn the_writer_is_marked_and_columns_are_aligned() {
        let member = |name: &str, role: &str| MemberStatus {
            name: name.into(),
            slot: "a".into(),
            role: role.into(),
            server_id: 1,
            epoch: 2,
            address: "127.0.0.1:7011".into(),
            ..MemberStatus::default()
        };
        let mut status = FleetStatus {
            members: vec![
                member("dm-a-0", "double_master"),
                member("dm-a-1", "replica"),
            ],
            services: vec![
                ServiceStatus {
                    name: "dm-rw".into(),
                    address: "127.0.0.1:7000".into(),
                    targets: vec!["dm-a-0".into()],
                },
                ServiceStatus {
                    name: "dm-b".into(),
                    ..ServiceStatus::default()
                },
            ],
            waits_for: vec!["dm-b-0 (just started)".into()],
            ..FleetStatus::default()
        };
        let expected = "\
INSTANCE  GROUP  ROLE     ID  EPOCH  ADDRESS         LAG  LINKS  REASON
dm-a-0*   a      primary  1   2      127.0.0.1:7011  0
dm-a-1    a      replica  1   2      127.0.0.1:7011  0

dm-rw        127.0.0.1:7000   -> dm-a-0
dm-b                          -> none

waits for dm-b-0 (just started)
";
        assert_eq!(render(&status), expected);
        status.members[0].pid = Some(4711);
        let local = "dm-a-0*   a      primary  1   2      127.0.0.1:7011  4711  0";
        assert!(render(&status).contains(local), "{}", render(&status));
    }

    #[test]
    fn a_link_shows_the_progress_of_its_full_resync() {
        let summary = LinkSummary {
            kind: "peer".into(),
            source: "dm-b-0".into(),
            state: "full_resync".into(),
            progress: Some("42 %".into()),
            ..LinkSummary::default()
        };
        assert_eq!(link(&summary), "peer<-dm-b-0:full_resync (42 %)");
    }
}

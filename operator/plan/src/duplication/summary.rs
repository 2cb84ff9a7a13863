//! Other clusters in the status of the resource itself. External members appear among its groups.

use tandem_api::instances::{GatewayStatus, GroupStatus, RemoteSummary};
use tandem_api::{Condition, ConditionStatus, FleetStatus};
use tandem_proto::status::duplication::Phase;

use super::gateway::RemoteView;
use super::status::{lag_ms, phase, writers};
use super::wanted::Problem;
use crate::fleet::LAGGING_MS;

/// Reason of `Ready` while another cluster is the writer.
pub(crate) const WRITER_ELSEWHERE: &str = "WriterElsewhere";
/// Reason for which a resource without any other problem is not `Ready`, while that cluster is not connected.
pub(crate) const WRITER_UNREACHABLE: &str = "WriterUnreachable";

/// Summarises a remote, using the same states as for a group.
pub(super) fn remote(
    name: &str,
    is_member: bool,
    found: &RemoteView<'_>,
    problem: Option<Problem>,
) -> RemoteSummary {
    let all = || found.duplications.iter();
    let lag_ms = all().map(|one| lag_ms(one)).max().unwrap_or(0);
    let state = match problem.as_ref().map(|problem| problem.0) {
        None if lag_ms >= LAGGING_MS => "Lagging",
        None => "Active",
        Some("Leaving") => "Leaving",
        Some("Copying" | "Removing") => "Syncing",
        Some("NeedsCopy") => "LostPlace",
        Some(reason) if reason != "NoGateway" && phase(found) < Phase::Copy => "Joining",
        Some(_) => "Isolated",
    };
    RemoteSummary {
        name: name.into(),
        member: is_member,
        connected: found.remote.is_some_and(|remote| remote.is_connected),
        state: state.into(),
        reason: problem.map_or_default(|problem| problem.1),
        writer: writers(found),
        lag_records: all().map(|one| one.pending.max(one.incoming)).sum(),
        lag_seconds: lag_ms / 1000,
        full_resyncs: all().map(|one| one.traffic.copies).sum(),
    }
}

/// Adds the other clusters to a status. `previous` are the conditions that were published last.
pub fn add_summary(
    status: &mut FleetStatus,
    summary: Option<GatewayStatus>,
    previous: &[Condition],
) {
    let remotes = summary.iter().flat_map(|summary| &summary.remotes);
    for remote in remotes.filter(|remote| remote.member) {
        if status.groups.iter().all(|group| group.name != remote.name) {
            add_member(status, remote, previous);
        }
    }
    if let Some(writer) = summary
        .iter()
        .flat_map(|it| &it.remotes)
        .find(|remote| remote.writer == remote.name)
    {
        add_writer(status, writer, previous);
    }
    status.duplication = summary;
}

/// Reports in the conditions that another cluster is the writer, and whether it is reachable.
fn add_writer(status: &mut FleetStatus, writer: &RemoteSummary, previous: &[Condition]) {
    let name = &writer.name;
    let (reason, message) = if writer.connected {
        (
            WRITER_ELSEWHERE,
            format!("Duplicated databases are read-only here, because {name} is the writer."),
        )
    } else {
        (
            WRITER_UNREACHABLE,
            format!(
                "Duplicated databases are read-only here, and the writer {name} is not connected. If it is lost, \
                 set `writer` and `force` in the Duplication."
            ),
        )
    };
    for kind in ["Ready", "Writable"] {
        overrule(status, kind, writer.connected, reason, &message, previous);
    }
}

/// Replaces a condition if it is true. One that is false already has a reason of its own.
fn overrule(
    status: &mut FleetStatus,
    kind: &str,
    holds: bool,
    reason: &str,
    message: &str,
    previous: &[Condition],
) {
    let mut all = status.conditions.iter_mut();
    if let Some(one) = all.find(|one| one.kind == kind && one.status == ConditionStatus::True) {
        *one = Condition {
            status: ConditionStatus::of(holds),
            reason: reason.into(),
            message: message.into(),
            last_transition_time: status.observed_at.clone(),
            ..one.clone()
        }
        .keep_transition(previous);
    }
}

fn add_member(status: &mut FleetStatus, remote: &RemoteSummary, previous: &[Condition]) {
    status.groups.push(GroupStatus {
        name: remote.name.clone(),
        state: remote.state.clone(),
        reason: remote.reason.clone(),
        lag_records: remote.lag_records,
        lag_seconds: remote.lag_seconds,
        full_resyncs: remote.full_resyncs,
        ..GroupStatus::default()
    });
    if remote.state == "Leaving" {
        return;
    }
    status.lag_records = status.lag_records.max(remote.lag_records);
    let is_active = remote.reason.is_empty();
    let (active, all) = status.active_members.split_once('/').unwrap_or_default();
    let [active, all] = [active, all].map(|count| count.parse().unwrap_or(0_u32));
    status.active_members = format!("{}/{}", active + u32::from(is_active), all + 1);
    if !is_active {
        let message = format!("Cluster {}: {}.", remote.name, remote.reason);
        overrule(
            status,
            "Connected",
            false,
            "ExternalMember",
            &message,
            previous,
        );
    }
}

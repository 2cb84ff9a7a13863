//! Status of a local runtime and its instances.
//!
//! Services and the latest failover come from the runtime's files. The instances are queried concurrently, and the
//! planner, in paused mode, turns their answers into a status.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;
use tandem_api::{Condition, ConditionStatus, FleetStatus, InstanceName};
use tandem_operator_core::failover_reports::summarize;
use tandem_operator_core::instance_client::{Error as QueryError, Failure};
use tandem_operator_core::observe::ask_once;
use tandem_operator_core::system::clock::unix_ms;
use tandem_operator_core::view;
use tandem_plan::duplication::add_summary;
use tandem_plan::fleet::Fleet;
use tandem_plan::report::FailoverReport;
use tandem_plan::{Address, Answer, InstanceObservation, Kind, Observed, ObstacleKind, Process};
use tokio::task::JoinSet;

use crate::error::Error;
use crate::files::claims::ClaimFiles;
use crate::files::layout::Layout;
use crate::files::reports::recent_reports;
use crate::files::secret::read_password;
use crate::files::state::{PublishedStatus, State, retained};
use crate::manifest::from_json;
use crate::net::ports::Ports;
use crate::process::table::ProcessId;
use crate::run::DIRECTORY;
use crate::runtime::duplications::{DuplicationStatuses, read_duplications};

/// Timeout of the status query. An instance on a slow disk or a busy machine must not be called silent.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The output of `tandem status`.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report<S> {
    /// Name of the resource.
    pub name: String,
    /// Directory of the runtime.
    pub directory: PathBuf,
    /// Whether the runtime runs.
    pub running: bool,
    /// Process id of the runtime, if it is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runtime_pid: Option<u32>,
    /// Members, services, conditions.
    #[serde(flatten)]
    pub status: S,
    /// Status of each Duplication, as last seen by the runtime.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub duplications: DuplicationStatuses,
    /// The whole report of the latest failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_failover_report: Option<FailoverReport>,
}

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Human-readable table
    Table,
    /// JSON
    Json,
}

/// Returns the directory of the runtime, by default the only one in `.tandem`.
pub fn root(directory: Option<PathBuf>) -> Result<PathBuf, Error> {
    match directory {
        Some(directory) => Ok(directory),
        None => only_directory(Path::new(DIRECTORY)),
    }
}

/// Returns the kind of the resource in a runtime directory.
pub fn kind_in(root: &Path) -> Result<String, Error> {
    let state = read_state(&Layout::new(root))?;
    let kind = state.manifest.get("kind").and_then(|kind| kind.as_str());
    Ok(kind.unwrap_or_default().to_string())
}

pub(crate) fn read_state(layout: &Layout) -> Result<State, Error> {
    let missing = || {
        let text = format!(
            "`{}` is not a directory of `tandem local`",
            layout.root().display()
        );
        Error::FindDirectory(text)
    };
    State::read(layout)?.ok_or_else(missing)
}

/// Prints the status of the runtime in `root`.
pub async fn run<K: Kind>(root: PathBuf, format: Format) -> Result<(), Error> {
    let report = gather::<K>(&root).await?;
    print(&report, format, view::render)
}

/// Prints a report. `render` makes the table of its status.
pub(crate) fn print<S: Serialize>(
    report: &Report<S>,
    format: Format,
    render: impl FnOnce(&S) -> String,
) -> Result<(), Error> {
    match format {
        Format::Json => {
            let text = serde_json::to_string_pretty(report).map_err(|source| Error::Encode {
                what: "the status",
                source,
            })?;
            view::put(&format!("{text}\n"));
        }
        Format::Table => {
            let runs = report.runtime_pid.map_or_else(
                || "the runtime is not running".to_string(),
                |pid| format!("the runtime is running, pid {pid}"),
            );
            let head = format!(
                "{} in {}; {runs}\n",
                report.name,
                report.directory.display()
            );
            view::put(&format!("{head}{}", render(&report.status)));
        }
    }
    Ok(())
}

/// Returns the only runtime directory in `parent`.
fn only_directory(parent: &Path) -> Result<PathBuf, Error> {
    let entries = std::fs::read_dir(parent).map(|entries| {
        entries
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| Layout::new(path).state().exists())
            .collect::<Vec<_>>()
    });
    let mut found = entries.unwrap_or_default();
    match found.len() {
        1 => Ok(found.swap_remove(0)),
        0 => Err(Error::FindDirectory(format!(
            "no runtime below `{}`; start one with `tandem local`, or use --dir",
            parent.display()
        ))),
        count => {
            found.sort();
            let options = found.iter().map(|it| format!("`--dir {}`", it.display()));
            Err(Error::FindDirectory(format!(
                "{count} runtimes below `{}`; choose one with {}",
                parent.display(),
                options.collect::<Vec<_>>().join(" or ")
            )))
        }
    }
}

/// Queries all instances.
pub(crate) async fn gather<K: Kind>(root: &Path) -> Result<Report<FleetStatus>, Error> {
    let layout = Layout::new(root);
    let state = read_state(&layout)?;
    let object: K = from_json(&state.manifest).map_err(|source| Error::Decode {
        path: layout.state(),
        source,
    })?;
    let mut valid = object.validate()?;
    valid.timing.hang_ms = u64::MAX;
    let is_paused = valid.pause;
    let published = PublishedStatus::read(&layout)?.unwrap_or_default();
    let is_running = state.runtime.is_alive();
    let observed = observe(&layout, &state, &valid, &published, is_running).await?;
    // Reading the status must not change anything.
    valid.pause = true;
    let previous = &published.status.conditions;
    let now_ms = unix_ms();
    let mut status = K::plan(&valid, &observed, previous, now_ms).status;
    if !is_paused && !valid.maintenance.pause_failover && !valid.maintenance.hibernate {
        describe_as_electing(&mut status);
    }
    describe_disconnected(&mut status, &published, &observed);
    let is_silent = |one: &InstanceObservation| {
        matches!(one.process, Process::Running { .. })
            && one.answer.is_none()
            && one.probe_error.is_none()
    };
    let lacks_primary = status.groups.iter().any(|group| {
        let mut instances = observed.instances.iter();
        group.primary.is_none()
            && !instances.any(|(name, one)| name.group() == group.name && is_silent(one))
    });
    restore(
        &mut status,
        &published,
        is_running,
        is_paused,
        lacks_primary,
    );
    let mut instances = observed.instances.values();
    if !is_running && instances.all(|one| one.process == Process::Absent) {
        describe_as_stopped(&mut status);
    }
    let mut recent = recent_reports(&layout.failovers())?;
    let location = |name: &str| layout.failovers().join(name).display().to_string();
    summarize(&recent, location, &mut status);
    Ok(Report {
        name: state.resource,
        directory: layout.root().into(),
        running: is_running,
        runtime_pid: is_running.then_some(state.runtime.pid),
        status,
        duplications: read_duplications(&layout),
        last_failover_report: recent.pop().map(|(report, _)| report),
    })
}

/// Removes the pause of the elections that only the paused mode of this query has asked for.
fn describe_as_electing(status: &mut FleetStatus) {
    for group in &mut status.groups {
        if group.elections == "Pausing" {
            group.elections = "Automatic".into();
        }
    }
    for condition in &mut status.conditions {
        if condition.reason == "FailoverPausing" {
            condition.reason = "NotNeeded".into();
        }
    }
}

/// Describes the instances that have answered the runtime, but now refuse or close connections. The runtime's view of
/// them is outdated.
fn describe_disconnected(
    status: &mut FleetStatus,
    published: &PublishedStatus,
    observed: &Observed,
) {
    for (name, seen) in &observed.instances {
        let known = published.status.member(name.as_str());
        let had_answered = known.is_some_and(|it| it.pid.is_some() && it.silent_ms.is_none());
        let member = status
            .members
            .iter_mut()
            .find(|it| it.name == name.as_str());
        if had_answered
            && let Some(member) = member
            && let Some(error) = &seen.probe_error
        {
            member.role = "unknown".into();
            member.reason.clone_from(error);
        }
    }
}

/// Adds the information that only the runtime has. `lacks_primary` says that all running instances of a group have
/// answered or disconnected, and none is its primary.
fn restore(
    status: &mut FleetStatus,
    published: &PublishedStatus,
    is_running: bool,
    is_paused: bool,
    lacks_primary: bool,
) {
    for service in &mut status.services {
        let known = published
            .status
            .services
            .iter()
            .find(|known| known.name == service.name);
        if let Some(known) = known {
            service.address.clone_from(&known.address);
        }
    }
    status.waits_for.clear();
    if is_running {
        describe_silent(status, &published.status);
        status.waits_for.clone_from(&published.status.waits_for);
        for kind in [ObstacleKind::UsersRefused, ObstacleKind::ConfigIgnored] {
            let (name, ..) = kind.condition();
            status
                .conditions
                .extend(published.status.condition(name).cloned());
        }
        add_summary(
            status,
            published.status.duplication.clone(),
            &published.status.conditions,
        );
    }
    if !is_paused {
        let published_ready = published.status.condition("Ready");
        for condition in status
            .conditions
            .iter_mut()
            .filter(|c| c.reason == "Paused")
        {
            if let Some(known) = published_ready.filter(|_| is_running) {
                let is_true = |one: &Condition| one.status == ConditionStatus::True;
                if lacks_primary && is_true(known) && !is_true(condition) {
                    condition.reason = "NoMaster".into();
                    condition.message =
                        "a group has lost its primary since the runtime last looked".into();
                } else {
                    condition.clone_from(known);
                }
            } else {
                condition.reason = "RuntimeDown".into();
                condition.message =
                    "only a quorum that elects fails over; start `tandem local` again".into();
                condition.status = ConditionStatus::Unknown;
            }
        }
    }
}

/// Takes the runtime's view of the instances that have not answered. After one question, the planner cannot tell an
/// instance that hangs from one that starts.
fn describe_silent(status: &mut FleetStatus, published: &FleetStatus) {
    let mut is_noticed = false;
    for member in &mut status.members {
        if member.role == "starting"
            && let Some(known) = published.member(&member.name)
        {
            is_noticed |= known.silent_ms.is_some();
            member.clone_from(known);
        }
    }
    for condition in &mut status.conditions {
        if is_noticed
            && ["Redundant", "Progressing"].contains(&condition.kind.as_str())
            && let Some(known) = published.condition(&condition.kind)
        {
            condition.clone_from(known);
        }
    }
}

/// Corrects the planner, which expects that absent instances are about to start.
fn describe_as_stopped(status: &mut FleetStatus) {
    for member in &mut status.members {
        member.reason = "is stopped".into();
    }
    for condition in &mut status.conditions {
        if condition.kind != "Ready" {
            condition.status = ConditionStatus::False;
            condition.reason = "RuntimeDown".into();
            condition.message.clear();
        }
    }
}

async fn observe(
    layout: &Layout,
    state: &State,
    valid: &Fleet,
    published: &PublishedStatus,
    is_running: bool,
) -> Result<Observed, Error> {
    let claims = ClaimFiles::new(layout.clone()).read_all()?;
    let ports = Ports::new(state.base_port, valid, &state.groups)?;
    let password = match &valid.secret_name {
        Some(name) => read_password(layout, name)?,
        None => None,
    };
    let mut asked = JoinSet::new();
    let groups = valid.groups.iter();
    let desired = groups.flat_map(|group| valid.instances(group, claims.get(&group.name)));
    // A running instance may belong to a removed group.
    let names: BTreeSet<InstanceName> = desired.chain(state.processes.keys().cloned()).collect();
    for name in names {
        let address = ports.instance(&name);
        let process = state.processes.get(&name).copied();
        asked.spawn(ask(name, address, process, password.clone()));
    }
    let services = if is_running {
        published.services.clone()
    } else {
        BTreeMap::new()
    };
    let instances = asked.join_all().await.into_iter().collect();
    Ok(Observed {
        instances,
        claims,
        services,
        retained: retained(layout, &valid.name),
        ..Observed::default()
    })
}

/// Queries one instance. Sets `probe_error` only if it refuses or closes the connection.
async fn ask(
    name: InstanceName,
    address: Address,
    process: Option<ProcessId>,
    password: Option<String>,
) -> (InstanceName, InstanceObservation) {
    let runs = process.is_some_and(ProcessId::is_alive);
    let reply = if runs {
        let asking = ask_once(&address, password.as_deref(), ANSWER_TIMEOUT);
        tokio::time::timeout(ANSWER_TIMEOUT, asking).await.ok()
    } else {
        None
    };
    let is_disconnected = matches!(&reply, Some(Err(error)) if is_disconnection(error));
    let answer = reply.and_then(Result::ok);
    let process = match (runs, process) {
        (true, _) => Process::Running { age_ms: u64::MAX },
        (false, Some(_)) => Process::Exited {
            age_ms: 0,
            quick_exits: 0,
            how: "ended".into(),
        },
        (false, None) => Process::Absent,
    };
    let observation = InstanceObservation {
        process,
        address,
        answer: answer.map(|status| Answer { status, age_ms: 0 }),
        probe_error: is_disconnected.then(|| "refuses or closes connections".into()),
        ..InstanceObservation::default()
    };
    (name, observation)
}

/// Whether the instance refused or closed the connection. A slow instance does neither.
fn is_disconnection(error: &QueryError) -> bool {
    let kinds = [
        ErrorKind::ConnectionRefused,
        ErrorKind::ConnectionReset,
        ErrorKind::BrokenPipe,
        ErrorKind::UnexpectedEof,
    ];
    matches!(error, QueryError::Command { source: Failure::Io(cause), .. } if kinds.contains(&cause.kind()))
}

#[cfg(test)]
mod tests {
    use tandem_api::instances::MemberStatus;
    use tokio::net::TcpSocket;

    use super::*;

    fn status_with(role: &str, pid: Option<u32>) -> FleetStatus {
        let member = MemberStatus {
            name: "dm-a-0".into(),
            role: role.into(),
            pid,
            ..MemberStatus::default()
        };
        FleetStatus {
            members: vec![member],
            ..FleetStatus::default()
        }
    }

    #[tokio::test]
    async fn a_server_that_has_closed_its_port_loses_its_published_role() {
        // The socket does not listen, so connections are refused.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = Address {
            host: "127.0.0.1".into(),
            port: socket.local_addr().unwrap().port(),
        };
        let name = InstanceName::parse("dm-a-0").unwrap();
        let instance = ask(name, address, Some(ProcessId::own()), None).await;
        let observed = Observed {
            instances: BTreeMap::from([instance]),
            ..Observed::default()
        };
        for (role, pid, shown) in [
            ("primary", Some(7), "unknown"),
            ("starting", None, "starting"),
        ] {
            let published = PublishedStatus {
                status: status_with(role, pid),
                ..PublishedStatus::default()
            };
            let mut status = status_with("starting", None);
            describe_disconnected(&mut status, &published, &observed);
            restore(&mut status, &published, true, false, false);
            assert_eq!(status.members[0].role, shown);
        }
    }
}

//! A `tandem local` in a directory of its own, and its instances.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tandem_support::settled::Settling;

use super::instance::{Instance, statuses};
use super::{binary, ports};
use crate::client::wait_for;
use crate::process::{ScratchDirectory, ServerProcess, output_of};

/// Makes a test build of the server leave out one rule of the quorum protocol.
const RULE_VARIABLE: &str = "TANDEM_WITHOUT_RULE";
const STATUS_REPEATS: usize = 10;
/// Timeout for starting and for healing.
const READY_TIMEOUT: Duration = Duration::from_mins(1);
const END_TIMEOUT: Duration = Duration::from_secs(30);

/// A member as `tandem status -o json` shows it.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// Its name.
    pub name: String,
    /// Its group, for example `a`.
    pub slot: String,
    /// `double_master`, `replica`, ...
    pub role: String,
    /// `host:port`.
    pub address: String,
    /// Epoch it has seen.
    pub epoch: u64,
    /// Whether it accepts writes.
    pub writable: bool,
    /// Its process.
    pub pid: Option<u32>,
    /// Its outgoing links.
    #[serde(default)]
    pub links: Vec<Link>,
}

/// A link of a member.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Link {
    /// `peer`, `replica` or `handover`.
    pub kind: String,
    /// Name of the instance it pulls from.
    pub source: String,
    /// `streaming` when all is well.
    pub state: String,
    /// Full resyncs so far.
    pub full_resyncs: u64,
}

impl Member {
    /// Returns a client.
    pub fn instance(&self) -> Result<Instance> {
        client_of(&self.address)
    }

    /// Whether it is one of several masters that clients write to.
    pub fn is_master(&self) -> bool {
        self.writable && self.role == "double_master" && self.slot != "hub"
    }
}

/// A group as `tandem status -o json` shows it.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Group {
    /// Its name.
    pub name: String,
    /// Its server id.
    pub server_id: u32,
    /// Name of its primary.
    pub primary: Option<String>,
    /// `Active` when all is well.
    pub state: String,
    /// Why it is not active.
    #[serde(default)]
    pub reason: String,
    /// Full resyncs of its primary from other groups.
    pub full_resyncs: u64,
}

/// A Service as `tandem status -o json` shows it.
#[derive(Debug, Clone, Deserialize)]
pub struct Service {
    /// Its name.
    pub name: String,
    /// `host:port`.
    pub address: String,
    /// The instances that it routes to.
    pub targets: Vec<String>,
}

impl Service {
    /// Returns a client.
    pub fn instance(&self) -> Result<Instance> {
        client_of(&self.address)
    }
}

fn client_of(address: &str) -> Result<Instance> {
    let port = address.rsplit_once(':').context("no port")?.1;
    Ok(Instance::at(port.parse()?))
}

/// The fields of `tandem status -o json` that stories use.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Whether the runtime runs.
    pub running: bool,
    /// Its process.
    pub runtime_pid: Option<u32>,
    /// All instances.
    pub members: Vec<Member>,
    /// All groups.
    pub groups: Vec<Group>,
    /// All Services.
    pub services: Vec<Service>,
    /// Conditions by type.
    pub conditions: Vec<Condition>,
    /// The whole report of the latest failover.
    pub last_failover_report: Option<serde_json::Value>,
}

/// A condition.
#[derive(Debug, Clone, Deserialize)]
pub struct Condition {
    /// Its type.
    #[serde(rename = "type")]
    pub kind: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    /// Machine-readable cause of the status.
    pub reason: String,
}

impl Report {
    /// Whether a condition is `True`.
    pub fn is(&self, kind: &str) -> bool {
        self.conditions
            .iter()
            .any(|condition| condition.kind == kind && condition.status == "True")
    }

    /// The member of that name.
    pub fn member(&self, name: &str) -> Result<&Member> {
        self.members
            .iter()
            .find(|member| member.name == name)
            .with_context(|| format!("no member `{name}`"))
    }

    /// Whether clients write to a member. The only master of a resource has no peer.
    fn is_master(&self, member: &Member) -> bool {
        member.is_master()
            || (self.groups.len() == 1 && member.writable && member.role == "primary")
    }

    /// Whether `-rw` leads to a master. It gets its target after the promotion.
    fn is_rw_at_master(&self) -> bool {
        let is_master = |name: &String| self.member(name).is_ok_and(|it| self.is_master(it));
        self.service("rw")
            .is_ok_and(|rw| rw.targets.iter().any(is_master))
    }

    /// Whether exactly the desired instances run, answer and have their roles, and `-rw` leads to a master.
    fn is_ready(&self) -> bool {
        let is_of_group = |service: &&Service| {
            let mut groups = self.groups.iter();
            groups.any(|group| service.name.ends_with(&format!("-{}", group.name)))
        };
        // Each master that clients write to has a Service, unless it is the only one.
        let wanted = self.services.iter().filter(is_of_group).count().max(1);
        let masters = self.members.iter().filter(|it| self.is_master(it));
        let mut links = self.members.iter().flat_map(|it| &it.links);
        // `Ready` is the runtime's last view, and holds during a removal. `Progressing` comes from fresh answers.
        self.running
            && self.is("Ready")
            && !self.is("Progressing")
            && self.is_rw_at_master()
            && masters.count() == wanted
            && links.all(|it| it.state == "streaming")
    }

    /// Returns the primary of a slot.
    pub fn master(&self, slot: &str) -> Result<&Member> {
        self.members
            .iter()
            .find(|member| member.slot == slot && self.is_master(member))
            .with_context(|| format!("slot {slot} has no master: {:?}", self.members))
    }

    /// The group of that name.
    pub fn group(&self, name: &str) -> Result<&Group> {
        let mut groups = self.groups.iter();
        groups
            .find(|group| group.name == name)
            .with_context(|| format!("no group `{name}`"))
    }

    /// Returns the primary of a group, whether or not clients write to it.
    pub fn primary(&self, group: &str) -> Result<&Member> {
        let primary = self.group(group)?.primary.as_ref();
        self.member(primary.with_context(|| format!("group {group} has no master"))?)
    }

    /// The first member that is a replica.
    pub fn replica(&self) -> Result<&Member> {
        self.members
            .iter()
            .find(|member| member.role == "replica")
            .with_context(|| format!("no instance is a replica: {:?}", self.members))
    }

    /// Returns the Service with this suffix.
    pub fn service(&self, suffix: &str) -> Result<&Service> {
        let end = format!("-{suffix}");
        let service = self.services.iter().find(|it| it.name.ends_with(&end));
        service.with_context(|| format!("no service `{suffix}`"))
    }

    /// Returns clients of all members.
    pub fn instances(&self) -> Result<Vec<Instance>> {
        self.members.iter().map(Member::instance).collect()
    }
}

/// A running `tandem local`.
#[derive(Debug)]
pub struct Local {
    manifest: PathBuf,
    base_port: u16,
    timeout_factor: u64,
    without_rule: Option<String>,
    runtime: Option<ServerProcess>,
    // Dropped last, after the instances have stopped.
    directory: ScratchDirectory,
}

impl Local {
    /// Starts the runtime on an example file and waits until it is ready. `timeout_factor` multiplies the detection
    /// intervals.
    pub fn start(example: &str, timeout_factor: u64) -> Result<Self> {
        let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples");
        Self::start_file(&examples.join(example), timeout_factor)
    }

    /// As [`Self::start`], on any manifest.
    pub fn start_file(manifest: &Path, timeout_factor: u64) -> Result<Self> {
        Self::start_without_rule(manifest, timeout_factor, None)
    }

    /// As [`Self::start_file`], but the servers may leave out a rule of the quorum protocol. Only a test build can do
    /// that, so it runs even if the tests are given another program.
    pub fn start_without_rule(
        manifest: &Path,
        timeout_factor: u64,
        rule: Option<&str>,
    ) -> Result<Self> {
        let mut local = Self::prepare(manifest, timeout_factor)?;
        local.without_rule = rule.map(str::to_owned);
        local.start_runtime(true)?;
        local.wait_until_ready()?;
        Ok(local)
    }

    /// Starts the runtime on a copy of the directory of a runtime that has ended, without waiting.
    pub fn start_on_directory(
        manifest: &Path,
        directory: &Path,
        timeout_factor: u64,
    ) -> Result<Self> {
        let mut local = Self::prepare(manifest, timeout_factor)?;
        copy_directory(directory, &local.data())?;
        local.start_runtime(false)?;
        Ok(local)
    }

    /// Chooses the ports and the directory, and starts nothing.
    pub fn prepare(manifest: &Path, timeout_factor: u64) -> Result<Self> {
        Ok(Self {
            manifest: manifest.to_owned(),
            base_port: ports::free_base()?,
            timeout_factor,
            without_rule: None,
            runtime: None,
            directory: ScratchDirectory::new(None)?,
        })
    }

    /// Copies the directory while all processes are paused, like a snapshot, and runs the copy on other ports.
    pub fn start_copy(&self, manifest: &Path) -> Result<Self> {
        let mut copy = Self::prepare(manifest, self.timeout_factor)?;
        let runtime = self.report()?.runtime_pid.into_iter();
        let processes: Vec<u32> = runtime.chain(self.server_processes()).collect();
        let signal_all = |signal| {
            processes
                .iter()
                .rev()
                .try_for_each(|pid| send(*pid, signal))
        };
        signal_all(Signal::STOP)?;
        let copied = copy_directory(&self.data(), &copy.data());
        signal_all(Signal::CONT)?;
        copied?;
        copy.start_runtime(false)?;
        Ok(copy)
    }

    /// Spawns the runtime without waiting for readiness.
    pub fn start_runtime(&mut self, reset: bool) -> Result<()> {
        ensure!(self.runtime.is_none(), "the runtime runs");
        let program = match self.without_rule {
            Some(_) => binary::of_test_build()?,
            None => binary::path()?,
        };
        let mut command = Command::new(program);
        command
            .arg("local")
            .arg(&self.manifest)
            .arg("--dir")
            .arg(self.data())
            .args(["--base-port", &self.base_port.to_string()])
            .args(["--timeout-factor", &self.timeout_factor.to_string()])
            .envs(self.without_rule.iter().map(|rule| (RULE_VARIABLE, rule)))
            .current_dir(self.directory.path());
        if reset {
            command.arg("--reset");
        }
        let output = self.directory.path().join("output");
        self.runtime = Some(ServerProcess::spawn(&mut command, &output)?);
        Ok(())
    }

    /// Returns the data directory.
    pub fn data(&self) -> PathBuf {
        self.directory.path().join("tandem")
    }

    /// Returns a client of the base port.
    pub fn first_service(&self) -> Instance {
        Instance::at(self.base_port)
    }

    /// Copies its output and its directory into `directory`.
    pub fn save_logs(&self, directory: &Path) -> Result<()> {
        std::fs::write(directory.join("output"), self.output())?;
        copy_directory(&self.data(), &directory.join("tandem"))
            .context("failed to copy the directory of the runtime")
    }

    /// Returns its output.
    pub fn output(&self) -> String {
        let bytes = std::fs::read(self.directory.path().join("output")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Asks `tandem status -o json`.
    pub fn report(&self) -> Result<Report> {
        self.status()
    }

    /// As [`Self::report`], for any kind of resource. The command waits only briefly for an instance, so it is repeated
    /// if one has been too late without being stopped.
    pub fn status<T: DeserializeOwned>(&self) -> Result<T> {
        let ask = || {
            let mut command = Command::new(binary::path()?);
            command.args(["status", "-o", "json", "--dir"]);
            output_of(command.arg(self.data()))
        };
        let mut text = ask()?;
        for _ in 0..STATUS_REPEATS {
            if !text.contains(r#""unreachable""#)
                || self.server_processes().into_iter().any(is_stopped)
            {
                break;
            }
            text = ask()?;
        }
        serde_json::from_str(&text).context("failed to decode the status")
    }

    /// Waits until the report satisfies `is_so`, which `what` describes.
    pub fn wait_until(
        &self,
        what: &str,
        timeout: Duration,
        is_so: impl Fn(&Report) -> bool,
    ) -> Result<Report> {
        wait_for(what, timeout, || {
            let report = self.report()?;
            if is_so(&report) {
                return Ok(Some(report));
            }
            bail!("the report is {report:?}; printed was: {}", self.output())
        })
    }

    /// Waits until the runtime has nothing left to do, and its instances have [settled](Settling).
    pub fn wait_until_ready(&self) -> Result<Report> {
        let mut settling = Settling::default();
        let ready = wait_for("a ready resource", READY_TIMEOUT, || {
            let report = self.report()?;
            ensure!(report.is_ready(), "the report is {report:?}");
            settling.check_whole(&statuses(&report.instances()?)?)?;
            Ok(Some(report))
        });
        ready.with_context(|| format!("the runtime has printed: {}", self.output()))
    }

    /// Returns a client of a service, for example `rw`, `ro` or `a`.
    pub fn service(&self, suffix: &str) -> Result<Instance> {
        self.report()?.service(suffix)?.instance()
    }

    /// Kills the runtime with SIGKILL and restarts it with another manifest. The instances keep running.
    pub fn change_manifest(&mut self, manifest: &Path) -> Result<()> {
        self.kill_runtime();
        manifest.clone_into(&mut self.manifest);
        self.start_runtime(false)
    }

    /// Returns clients of all members.
    pub fn instances(&self) -> Result<Vec<Instance>> {
        self.report()?.instances()
    }

    /// Sends a signal to the process of a member.
    pub fn signal(&self, member: &str, signal: Signal) -> Result<()> {
        let report = self.report()?;
        let pid = report
            .member(member)?
            .pid
            .context("the process is not running")?;
        send(pid, signal)
    }

    /// Suspends the runtime, and with it the operator and the Services. The instances keep running.
    pub fn freeze_operator(&self) -> Result<()> {
        self.signal_runtime(Signal::STOP)
    }

    /// Resumes the runtime.
    pub fn thaw_operator(&self) -> Result<()> {
        self.signal_runtime(Signal::CONT)
    }

    fn signal_runtime(&self, signal: Signal) -> Result<()> {
        let runtime = self.runtime.as_ref().context("the runtime does not run")?;
        send(runtime.id(), signal)
    }

    /// Kills the runtime with SIGKILL. The instances keep running.
    pub fn kill_runtime(&mut self) {
        if let Some(mut runtime) = self.runtime.take() {
            runtime.kill();
        }
    }

    /// Stops the runtime and its instances, as Ctrl-C does.
    pub fn stop(&mut self) -> Result<()> {
        if self.runtime.is_none() {
            return Ok(());
        }
        let status = self.stop_by(Signal::INT)?;
        ensure!(status.success(), "ended with {status}: {}", self.output());
        Ok(())
    }

    /// Stops the runtime and its instances with a signal that it handles, and returns its exit status.
    pub fn stop_by(&mut self, signal: Signal) -> Result<ExitStatus> {
        let mut runtime = self.runtime.take().context("the runtime does not run")?;
        runtime.stop_by(signal)
    }

    /// Processes that are servers below this directory, found by their arguments.
    pub fn server_processes(&self) -> Vec<u32> {
        let Ok(entries) = std::fs::read_dir("/proc") else {
            return Vec::new();
        };
        entries
            .flatten()
            .filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok())
            .filter(|pid| self.is_server(*pid))
            .collect()
    }

    /// Whether a process is a server below this directory.
    pub fn is_server(&self, pid: u32) -> bool {
        let below = self.data().display().to_string();
        let words = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let words: Vec<_> = words.split(|byte| *byte == 0).collect();
        words.get(1).is_some_and(|word| *word == b"server")
            && words.iter().any(|word| word.starts_with(below.as_bytes()))
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let told = format!("the runtime said:\n{}\n", self.output());
            std::io::stderr().write_all(told.as_bytes()).ok();
        }
        self.kill_runtime();
        for pid in self.server_processes() {
            // The process may have exited in the meantime.
            send(pid, Signal::KILL).ok();
        }
        wait_for("the end of the instances", END_TIMEOUT, || {
            Ok(self.server_processes().is_empty().then_some(()))
        })
        .ok();
    }
}

/// Sends a signal to a process by its id. After `SIGSTOP`, waits until none of its threads can run a request any more.
pub fn send(id: u32, signal: Signal) -> Result<()> {
    let pid = Pid::from_raw(id.try_into()?).context("0 is no process")?;
    kill_process(pid, signal).with_context(|| format!("failed to signal process {id}"))?;
    if signal != Signal::STOP {
        return Ok(());
    }
    wait_for("a stopped process", Duration::from_secs(10), || {
        let Ok(threads) = std::fs::read_dir(format!("/proc/{id}/task")) else {
            return Ok(Some(()));
        };
        let mut states = threads
            .flatten()
            .filter_map(|thread| std::fs::read_to_string(thread.path().join("status")).ok());
        let runs = |status: String| status.contains("State:\tR") || status.contains("State:\tS");
        Ok((!states.any(runs)).then_some(()))
    })
}

fn is_stopped(id: u32) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{id}/status"));
    status.is_ok_and(|it| it.contains("State:\tT"))
}

/// Waits until all threads of a process have ended. It holds its ports until then, even without a command line.
pub fn wait_for_exit(id: u32) -> Result<()> {
    wait_for("the end of a process", END_TIMEOUT, || {
        let Ok(status) = std::fs::read_to_string(format!("/proc/{id}/status")) else {
            return Ok(Some(()));
        };
        // An orphan may never be reaped.
        Ok((status.contains("State:\tZ") && status.contains("Threads:\t1\n")).then_some(()))
    })
}

/// Replaces a directory with a copy of another one, with the same owners and permissions.
pub fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        std::fs::remove_dir_all(to)?;
    }
    output_of(Command::new("cp").arg("-a").args([from, to])).map(drop)
}

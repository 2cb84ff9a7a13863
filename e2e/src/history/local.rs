//! `tandem local` as the runtime of the rounds, in a network of its own.
//!
//! All processes have the same address, so cuts go by ports and processes. The runtime locks its directory, so there is
//! only one operator at a time.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::fault::Direction;
use super::network::{Network, Rule};
use super::runtime::{Absence, Peer, REPLICAS, Runtime};
use crate::client::wait_for;
use crate::process::{ScratchDirectory, empty_directory};
use crate::story::local::send;
use crate::story::{Instance, Local};

const RECOVERY_LIMIT: Duration = Duration::from_secs(45);

/// A `SingleMaster` in `tandem local`.
#[derive(Debug)]
pub struct OnProcesses {
    local: Local,
    service: Instance,
    manifest: Manifest,
    paused: Vec<u32>,
    rules: Vec<Rule>,
    // Dropped last, after the processes in it.
    network: Network,
}

#[derive(Debug)]
struct Manifest {
    spec: Value,
    directory: ScratchDirectory,
}

impl Manifest {
    fn path(&self) -> PathBuf {
        self.directory.path().join("sm.yaml")
    }

    fn set(&mut self, field: &str, value: Value) -> Result<()> {
        self.spec[field] = value;
        let object = json!({
            "apiVersion": "tandem.dev/v1alpha1",
            "kind": "SingleMaster",
            "metadata": {"name": "sm"},
            "spec": self.spec,
        });
        // A runtime that is starting must not find the file empty.
        let draft = tempfile::NamedTempFile::new_in(self.directory.path())?;
        std::fs::write(&draft, object.to_string())?;
        draft.persist(self.path())?;
        Ok(())
    }
}

impl OnProcesses {
    /// Starts a resource with this `spec.sync.mode`, whose servers may leave out a rule of the protocol.
    pub fn start(mode: &str, without_rule: Option<&str>) -> Result<Self> {
        let network = Network::enter()?;
        // Short timeouts keep the rounds short. A needless failover is only one more fault.
        let failover = json!({
            "probeIntervalMs": 50,
            "hangTimeoutMs": 100,
            "linkTimeoutMs": 100,
            "collectMs": 200,
            "failoverCooldownMs": 0,
        });
        let mut manifest = Manifest {
            spec: json!({"sync": {"mode": mode}, "failover": failover, "maintenance": {}}),
            directory: ScratchDirectory::new(None)?,
        };
        manifest.set("replicas", json!(REPLICAS))?;
        let local = Local::start_without_rule(&manifest.path(), 1, without_rule)?;
        Ok(Self {
            service: local.service("rw")?,
            local,
            manifest,
            paused: Vec::new(),
            rules: Vec::new(),
            network,
        })
    }

    fn data_of(&self, name: &str) -> PathBuf {
        self.local.data().join("instances").join(name).join("data")
    }

    /// Returns the process and the client port of an instance. `tandem status` would wait for those that are silent.
    fn process(&self, name: &str) -> Result<(u32, u16)> {
        let data = self.data_of(name);
        let inspect = |pid: u32| {
            let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
            let after = |flag: &str| line.split('\0').skip_while(|word| *word != flag).nth(1);
            let port = after("--port")?.parse().ok()?;
            (Path::new(after("--dir")?) == data).then_some((pid, port))
        };
        wait_for(&format!("a process of {name}"), RECOVERY_LIMIT, || {
            Ok(self.local.server_processes().into_iter().find_map(inspect))
        })
    }
}

impl Runtime for OnProcesses {
    fn failover_time(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn recovery_limit(&self) -> Duration {
        RECOVERY_LIMIT
    }

    fn service(&self) -> Instance {
        self.service
    }

    fn ready_members(&self) -> Result<BTreeMap<String, Instance>> {
        let report = self.local.report()?;
        ensure!(report.is("Ready"), "the report is {report:?}");
        let members = report.members.iter();
        members
            .map(|member| Ok((member.name.clone(), member.instance()?)))
            .collect()
    }

    fn kill(&mut self, name: &str) -> Result<()> {
        send(self.process(name)?.0, Signal::KILL)
    }

    fn wipe(&mut self, name: &str) -> Result<()> {
        let (pid, _) = self.process(name)?;
        send(pid, Signal::STOP)?;
        empty_directory(&self.data_of(name))?;
        send(pid, Signal::KILL)
    }

    fn pause(&mut self, name: &str) -> Result<()> {
        let (pid, _) = self.process(name)?;
        self.paused.push(pid);
        send(pid, Signal::STOP)
    }

    fn cut(&mut self, primary: &str, peers: &[Peer], direction: Direction) -> Result<()> {
        let primary = self.process(primary)?;
        for peer in peers {
            let rules = match peer {
                Peer::Replica(name) => Rule::between(primary, self.process(name)?, direction)?,
                Peer::Operator => Rule::of_flows(Rule::Packets, primary.1, None, direction),
            };
            self.rules.extend(rules);
        }
        self.network.set_rules(&self.rules)
    }

    fn scale(&mut self, replicas: usize) -> Result<()> {
        self.manifest.set("replicas", json!(replicas))
    }

    fn switch_over(&mut self, primary: &str) -> Result<()> {
        // The runtime takes no requests, but a primary that is fenced hands over its role first.
        let maintenance = json!({"fenced": [primary]});
        self.manifest.set("maintenance", maintenance)
    }

    fn interrupt_operator(&mut self) -> Result<()> {
        self.local.kill_runtime();
        self.local.start_runtime(false)
    }

    fn remove_operator(&mut self, absence: Absence) -> Result<()> {
        match absence {
            Absence::Frozen => self.local.freeze_operator()?,
            Absence::Killed => self.local.kill_runtime(),
        }
        Ok(())
    }

    fn restore_operator(&mut self, absence: Absence) -> Result<()> {
        match absence {
            Absence::Frozen => self.local.thaw_operator(),
            Absence::Killed => self.local.start_runtime(false),
        }
    }

    fn heal(&mut self) -> Result<()> {
        for pid in self.paused.drain(..) {
            // The operator may have restarted it in the meantime.
            send(pid, Signal::CONT).ok();
        }
        if !std::mem::take(&mut self.rules).is_empty() {
            self.network.set_rules(&[])?;
        }
        self.manifest.set("maintenance", json!({}))
    }

    fn save_logs(&self, directory: &Path) -> Result<()> {
        self.local.save_logs(directory)
    }
}

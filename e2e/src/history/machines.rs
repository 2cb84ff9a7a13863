//! Three servers with `sync-voters` as the runtime of the rounds, started as the manual shows. Each has a *machine*: a
//! mount namespace with a file system and a boot id of its own. That needs root and xfsprogs.
//!
//! A power cut shuts the file system down without writing anything back. Like a service manager, the runtime starts a
//! server again as soon as it has ended.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use tandem_proto::status::quorum::Charter;

use super::clients::named_primary;
use super::fault::{Direction, Fault};
use super::network::{Network, Rule};
use super::runtime::{Absence, Peer, Runtime};
use crate::client::wait_for;
use crate::process::output_of;
use crate::story::{Instance, Server};

const PORTS: [u16; 3] = [7001, 7002, 7003];
const SENTINEL_OFFSET: u16 = 20_000;
/// The smallest size that XFS accepts.
const DISK_BYTES: u64 = 300 << 20;
const RECOVERY_LIMIT: Duration = Duration::from_secs(45);
/// Mounts the disk `$1` at `$2` and the boot id `$3`, and runs the other arguments.
const BOOT: &str = r#"mount -o loop,nouuid "$1" "$2" && mount --bind "$3" /proc/sys/kernel/random/boot_id &&
    shift 3 && exec "$@""#;

#[derive(Debug)]
struct Machine {
    server: Server,
    boots: u32,
    is_paused: bool,
}

impl Machine {
    fn start(port: u16, options: &[(&str, &str)]) -> Result<Self> {
        let mut server = Server::prepare(port, options)?;
        server.set_option("sentinel-port", &(port + SENTINEL_OFFSET).to_string());
        server.set_option(
            "sync-voters",
            &PORTS.map(|it| format!("127.0.0.1:{it}")).join(" "),
        );
        std::fs::create_dir_all(server.data())?;
        let mut machine = Self {
            server,
            boots: 0,
            is_paused: false,
        };
        let paths = [machine.disk(), machine.server.data(), machine.boot_id()];
        let [disk, data, boot_id] = paths.map(|it| it.display().to_string());
        let wrapper = [
            "unshare", "--mount", "sh", "-c", BOOT, "-", &disk, &data, &boot_id,
        ];
        machine.server.run_under(&wrapper);
        machine.format()?;
        machine.boot()?;
        Ok(machine)
    }

    fn disk(&self) -> PathBuf {
        self.server.directory().join("disk")
    }

    fn boot_id(&self) -> PathBuf {
        self.server.directory().join("boot-id")
    }

    /// Returns the data directory as it is mounted for the running server.
    fn mounted(&self) -> PathBuf {
        let data = self.server.data();
        PathBuf::from(format!("/proc/{}/root{}", self.server.id(), data.display()))
    }

    fn format(&self) -> Result<()> {
        std::fs::File::create(self.disk())?.set_len(DISK_BYTES)?;
        output_of(Command::new("mkfs.xfs").arg("-q").arg(self.disk())).map(drop)
    }

    fn boot(&mut self) -> Result<()> {
        self.boots += 1;
        std::fs::write(self.boot_id(), format!("boot-{}\n", self.boots))?;
        self.server.spawn()
    }

    /// Kills the server, and waits until its disk is no longer mounted.
    fn kill(&mut self) -> Result<()> {
        self.server.kill();
        self.is_paused = false;
        wait_for("the end of the mount", RECOVERY_LIMIT, || {
            let devices = output_of(Command::new("losetup").arg("-j").arg(self.disk()))?;
            Ok(devices.trim().is_empty().then_some(()))
        })
    }

    /// Makes the file system of a paused server lose all that it has not synced.
    fn fail_disk(&self) -> Result<()> {
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--target", &self.server.id().to_string()]);
        command.args(["xfs_io", "-x", "-c", "shutdown"]);
        output_of(command.arg(self.server.data())).map(drop)
    }

    fn process(&self) -> (u32, u16) {
        (self.server.id(), self.server.port())
    }
}

/// A group without an operator.
#[derive(Debug)]
pub struct OnMachines {
    machines: BTreeMap<String, Machine>,
    syncs_always: bool,
    rules: Vec<Rule>,
    // Dropped last, after the processes in it.
    network: Network,
}

impl OnMachines {
    /// Starts the group with default settings, or else with `appendfsync everysec`.
    pub fn start(syncs_always: bool) -> Result<Self> {
        let network = Network::enter()?;
        let options = Vec::from_iter((!syncs_always).then_some(("appendfsync", "everysec")));
        let start = |port: u16| Ok((port.to_string(), Machine::start(port, &options)?));
        Ok(Self {
            machines: PORTS.into_iter().map(start).collect::<Result<_>>()?,
            syncs_always,
            rules: Vec::new(),
            network,
        })
    }

    fn machine(&mut self, name: &str) -> Result<&mut Machine> {
        self.machines
            .get_mut(name)
            .context("there is no such machine")
    }
}

impl Runtime for OnMachines {
    fn failover_time(&self) -> Duration {
        Duration::from_secs(2)
    }

    fn recovery_limit(&self) -> Duration {
        RECOVERY_LIMIT
    }

    fn service(&self) -> Instance {
        let named = self
            .sentinels()
            .into_iter()
            .filter_map(|it| named_primary(it).ok());
        // The Sentinel of a primary that is cut off may still name that one.
        let latest = named.map(|it| Instance::at(it.port())).max_by_key(|it| {
            it.status_within(Duration::from_millis(300))
                .ok()
                .map(|it| it.epoch)
        });
        latest.unwrap_or(Instance::at(PORTS[0]))
    }

    fn sentinels(&self) -> Vec<SocketAddr> {
        let sentinel = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port + SENTINEL_OFFSET));
        PORTS.map(sentinel).to_vec()
    }

    fn faults(&self) -> Vec<Fault> {
        let mut faults = Fault::WITH_OPERATOR.to_vec();
        faults.retain(|it| !matches!(it, Fault::Scale | Fault::InterruptOperator));
        faults.extend([Fault::PowerCutPrimary, Fault::PowerCutAtRest]);
        faults.extend(self.syncs_always.then_some(Fault::PowerCutAll));
        faults
    }

    fn cut_power(&mut self, names: &[&str], wiped: Option<&str>) -> Result<()> {
        for name in names {
            self.pause(name)?;
        }
        for name in names {
            let machine = self.machine(name)?;
            machine.fail_disk()?;
            machine.kill()?;
        }
        if let Some(name) = wiped {
            self.machine(name)?.format()?;
        }
        names.iter().try_for_each(|name| self.machine(name)?.boot())
    }

    fn wait_for_rest(&self) -> Result<()> {
        wait_for("the rest of the group", RECOVERY_LIMIT, || {
            for machine in self.machines.values() {
                let standing = std::fs::read(machine.mounted().join("quorum-copy.json"))?;
                ensure!(!String::from_utf8_lossy(&standing).contains("boot-"));
            }
            Ok(Some(()))
        })
    }

    fn ready_members(&self) -> Result<BTreeMap<String, Instance>> {
        let mut members = BTreeMap::new();
        for (name, machine) in &self.machines {
            let instance = machine.server.instance();
            let status = instance.status()?;
            let is_settled = |it: &Charter| it.is_binding() && it.voters.earlier.is_empty();
            ensure!(
                status.charter().is_some_and(is_settled),
                "{name} has no final charter"
            );
            ensure!(
                status.leader().is_none_or(|it| it.is_settled),
                "the charter is changing"
            );
            members.insert(name.clone(), instance);
        }
        Ok(members)
    }

    fn kill(&mut self, name: &str) -> Result<()> {
        let machine = self.machine(name)?;
        machine.kill()?;
        machine.server.spawn()
    }

    fn wipe(&mut self, name: &str) -> Result<()> {
        let machine = self.machine(name)?;
        machine.kill()?;
        machine.format()?;
        machine.server.spawn()
    }

    fn pause(&mut self, name: &str) -> Result<()> {
        let machine = self.machine(name)?;
        machine.is_paused = true;
        machine.server.pause()
    }

    fn cut(&mut self, primary: &str, peers: &[Peer], direction: Direction) -> Result<()> {
        let primary = self.machine(primary)?.process();
        for peer in peers {
            if let Peer::Replica(name) = peer {
                let replica = self.machine(name)?.process();
                self.rules
                    .extend(Rule::between(primary, replica, direction)?);
            }
        }
        self.network.set_rules(&self.rules)
    }

    fn scale(&mut self, _replicas: usize) -> Result<()> {
        bail!("there is no operator")
    }

    fn switch_over(&mut self, primary: &str) -> Result<()> {
        self.machine(primary)?.server.instance().ask(&["FAILOVER"])
    }

    fn interrupt_operator(&mut self) -> Result<()> {
        bail!("there is no operator")
    }

    fn remove_operator(&mut self, _absence: Absence) -> Result<()> {
        bail!("there is no operator")
    }

    fn restore_operator(&mut self, _absence: Absence) -> Result<()> {
        bail!("there is no operator")
    }

    fn heal(&mut self) -> Result<()> {
        for machine in self.machines.values_mut() {
            if std::mem::take(&mut machine.is_paused) {
                machine.server.resume()?;
            }
        }
        if !std::mem::take(&mut self.rules).is_empty() {
            self.network.set_rules(&[])?;
        }
        Ok(())
    }

    fn save_logs(&self, directory: &Path) -> Result<()> {
        for (name, machine) in &self.machines {
            std::fs::write(
                directory.join(format!("{name}.log")),
                machine.server.output(),
            )?;
        }
        Ok(())
    }
}

//! A private loopback network whose firewall drops packets. It needs root, iproute2, iptables and a mounted cgroup2.

use std::collections::BTreeSet;
use std::fs::File;
use std::marker::PhantomData;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::fault::Direction;
use crate::client::wait_for;
use crate::process::{ScratchDirectory, ServerProcess, output_of};
use crate::story::ports::LINK_OFFSET;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Packets to drop. A port of `None` stands for any.
#[derive(Debug, Clone, Copy)]
pub(super) enum Rule {
    /// All packets from one port to another.
    Packets(Option<u16>, Option<u16>),
    /// The same, except in established connections.
    Handshakes(Option<u16>, Option<u16>),
    /// The packets of connections that a process opens to a port from now on.
    Dials { process: u32, to: u16 },
}

impl Rule {
    /// Returns the rules that cut a primary from a replica. Each is given by its process and its client port.
    pub(super) fn between(
        (process, client_port): (u32, u16),
        (replica, port): (u32, u16),
        direction: Direction,
    ) -> Result<Vec<Self>> {
        let link_port = client_port + LINK_OFFSET;
        let mut rules = Vec::new();
        for end in Network::ports_connected(replica, link_port)? {
            rules.extend(Self::of_flows(
                Self::Packets,
                link_port,
                Some(end),
                direction,
            ));
        }
        for end in Network::ports_connected(process, port + LINK_OFFSET)? {
            rules.extend(Self::of_flows(
                Self::Packets,
                end,
                Some(port + LINK_OFFSET),
                direction,
            ));
        }
        // The other replicas keep their links, but none can make a new one.
        rules.extend(Self::of_flows(Self::Handshakes, link_port, None, direction));
        // A handshake needs both directions. Otherwise the primary would ask, and learn that it was replaced.
        rules.extend([port, port + LINK_OFFSET].map(|to| Self::Dials { process, to }));
        Ok(rules)
    }

    /// Returns a rule for each dropped flow between a port of the primary and another one.
    pub(super) fn of_flows(
        rule: fn(Option<u16>, Option<u16>) -> Self,
        own: u16,
        other: Option<u16>,
        direction: Direction,
    ) -> Vec<Self> {
        let flows = direction.flows(Some(own), other).into_iter();
        flows.map(|(from, to)| rule(from, to)).collect()
    }
}

/// A new network namespace. The thread that has entered it stays there until the drop, and so do the threads and
/// processes that it starts.
#[derive(Debug)]
pub(super) struct Network {
    outside: File,
    directory: ScratchDirectory,
    /// The control groups that it has made. The firewall can recognise a process only by its group.
    groups: BTreeSet<PathBuf>,
    /// In another thread, the rules would apply to the machine's own network.
    _not_send: PhantomData<*const ()>,
}

impl Network {
    pub(super) fn enter() -> Result<Self> {
        let outside = File::open("/proc/thread-self/ns/net")?;
        let directory = ScratchDirectory::new(None)?;
        let mut command = Command::new("unshare");
        let script = "ip link set lo up && echo up && exec sleep 60";
        command.args(["--net", "sh", "-c", script]);
        let creator = ServerProcess::spawn(&mut command, &directory.path().join("output"))?;
        let is_up = || Ok((creator.last_output() == "up").then_some(()));
        wait_for("a network namespace", TIMEOUT, is_up).with_context(|| {
            let output = creator.last_output();
            format!("this test needs root and iproute2: {output}")
        })?;
        move_into(&File::open(format!("/proc/{}/ns/net", creator.id()))?)?;
        Ok(Self {
            outside,
            directory,
            groups: BTreeSet::new(),
            _not_send: PhantomData,
        })
    }

    /// Returns the local ports of the connections from a process to a port.
    fn ports_connected(process: u32, to: u16) -> Result<Vec<u16>> {
        let filter = format!("dport = :{to}");
        let table = output_of(Command::new("ss").args(["-Htnp", &filter]))?;
        let owner = format!("pid={process},");
        let port_of = |line: &str| {
            let local = line.split_whitespace().nth(3)?;
            local.rsplit_once(':')?.1.parse().ok()
        };
        let lines = table.lines().filter(|line| line.contains(&owner));
        lines
            .map(|line| port_of(line).with_context(|| format!("`ss` printed `{line}`")))
            .collect()
    }

    /// Replaces all rules at once.
    pub(super) fn set_rules(&mut self, rules: &[Rule]) -> Result<()> {
        let ports = |from: Option<u16>, to: Option<u16>| {
            let from = from.map(|port| format!(" --sport {port}"));
            let to = to.map(|port| format!(" --dport {port}"));
            from.into_iter().chain(to).collect::<String>()
        };
        let mut lines = vec!["*filter".to_owned()];
        for rule in rules {
            let (chain, packets) = match *rule {
                Rule::Packets(from, to) => ("INPUT", ports(from, to)),
                Rule::Handshakes(from, to) => ("INPUT", ports(from, to) + " --tcp-flags SYN SYN"),
                Rule::Dials { process, to } => {
                    let group = self.own_group_for(process)?;
                    ("OUTPUT", format!(" --dport {to} -m cgroup --path {group}"))
                }
            };
            lines.push(format!("-A {chain} -p tcp{packets} -j DROP"));
        }
        let file = self.directory.path().join("rules");
        std::fs::write(&file, format!("{}\nCOMMIT\n", lines.join("\n")))?;
        output_of(Command::new("iptables-restore").arg(file)).map(drop)
    }

    /// Moves a process to a control group of its own, below that of the test, and returns the group's path.
    fn own_group_for(&mut self, process: u32) -> Result<String> {
        let mounts = output_of(Command::new("findmnt").args(["-nt", "cgroup2", "-o", "TARGET"]));
        let mounts = mounts.context("this test needs a mounted cgroup2")?;
        let root = mounts.lines().next().unwrap_or_default();
        let groups = std::fs::read_to_string("/proc/self/cgroup")?;
        let parent = groups.lines().find_map(|line| line.strip_prefix("0::"));
        let parent = parent.context("this process is in no cgroup2")?;
        let group = format!("{}/tandem-e2e-{process}", parent.trim_end_matches('/'));
        let directory = PathBuf::from(format!("{root}{group}"));
        self.groups.insert(directory.clone());
        std::fs::create_dir_all(&directory)
            .and_then(|()| std::fs::write(directory.join("cgroup.procs"), process.to_string()))
            .with_context(|| format!("failed to move a process to `{}`", directory.display()))?;
        Ok(group)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        move_into(&self.outside).ok();
        for group in self.groups.iter().filter(|group| group.exists()) {
            // A process that was killed leaves its group a moment later.
            let remove = || Ok(Some(std::fs::remove_dir(group)?));
            wait_for("an empty control group", TIMEOUT, remove).ok();
        }
    }
}

fn move_into(namespace: &File) -> Result<()> {
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
        .context("failed to enter a network namespace")
}

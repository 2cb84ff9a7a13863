//! The nodes of `tandem hub` and their members, for the stories.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Server, ports, wait_until_equal};
use tandem_proto::status::{LinkKind, LinkState};

use crate::stage::{EQUAL_TIMEOUT, TIMEOUT, wait_for_value};

/// Kills a server or a node, deletes its data, and starts it again.
pub(super) fn lose_disk(server: &mut Server) -> Result<()> {
    server.kill();
    std::fs::remove_dir_all(server.data())?;
    server.start_again()
}

/// Hub nodes and their members.
pub(super) struct Hub {
    pub(super) nodes: Vec<Server>,
    /// Addresses of the nodes, as in `floyd-servers`.
    pub(super) addresses: Vec<String>,
    /// Clients of the nodes' administration ports.
    pub(super) admin: Vec<Instance>,
    pub(super) members: Vec<Server>,
}

impl Hub {
    /// Starts this many nodes, and waits until one of them relays.
    pub(super) fn start(count: usize, password: Option<&'static str>) -> Result<Self> {
        Self::start_with(count, password, &[])
    }

    /// As [`Self::start`], with further configuration keys.
    pub(super) fn start_with(
        count: usize,
        password: Option<&'static str>,
        more: &[(&str, &str)],
    ) -> Result<Self> {
        Self::start_binary(None, count, password, more)
    }

    /// As [`Self::start_with`], with another program than the tested one.
    pub(super) fn start_binary(
        binary: Option<&Path>,
        count: usize,
        password: Option<&'static str>,
        more: &[(&str, &str)],
    ) -> Result<Self> {
        let mut hub = Self {
            addresses: Vec::new(),
            nodes: Vec::new(),
            admin: Vec::new(),
            members: Vec::new(),
        };
        let named = (0..count).map(|_| ports::free());
        let named: Vec<u16> = named.collect::<Result<_>>()?;
        let addresses = named.iter().map(|port| format!("127.0.0.1:{port}"));
        hub.addresses = addresses.collect();
        let addresses = hub.addresses.join(",");
        for port in named {
            let admin = Instance::at(ports::free()?).with_password(password);
            let (own_port, sdk_port) = (port.to_string(), admin.port.to_string());
            let options = [
                ("floyd-servers", addresses.as_str()),
                ("floyd-local-port", &own_port),
                ("sdk-port", &sdk_port),
                ("requirepass", password.unwrap_or_default()),
            ];
            let mut node =
                Server::prepare_hub_node(ports::free()?, &[&options[..], more].concat())?;
            node.set_binary(binary.map(Path::to_owned));
            node.spawn()?;
            hub.admin.push(admin);
            hub.nodes.push(node);
        }
        hub.relay()?;
        Ok(hub)
    }

    /// Waits until a node is the relay, and returns its index.
    pub(super) fn relay(&self) -> Result<usize> {
        wait_for("a relay", TIMEOUT, || {
            let is_relay = |admin: &Instance| {
                let info: Result<String> = admin.ask(&["INFO"]);
                info.is_ok_and(|info| info.contains("[Primary]"))
            };
            Ok(self.admin.iter().position(is_relay))
        })
    }

    /// Starts an empty member, and adds it by a command to any node.
    pub(super) fn add(&mut self, id: u32) -> Result<()> {
        let id = id.to_string();
        let member = Server::start(&[("server-id", &id)])?;
        let port = member.port().to_string();
        self.admin[self.members.len() % self.admin.len()].ask::<String>(&[
            "ADD",
            &id,
            "127.0.0.1",
            &port,
        ])?;
        self.members.push(member);
        Ok(())
    }

    /// Starts nodes and the members 1 to `members`, and waits until they exchange writes.
    pub(super) fn with_members(nodes: usize, members: u32) -> Result<Self> {
        let mut hub = Self::start(nodes, None)?;
        (1..=members).try_for_each(|id| hub.add(id))?;
        hub.exchange("first")?;
        hub.wait_until_registered()?;
        Ok(hub)
    }

    /// Waits until each node knows the address of each member. A node learns of a change after the command's reply.
    pub(super) fn wait_until_registered(&self) -> Result<()> {
        (0..self.nodes.len()).try_for_each(|at| self.wait_for_info(at, ", ip:", self.members.len()))
    }

    /// Writes on each member, and waits until all members have these writes.
    pub(super) fn exchange(&self, value: &str) -> Result<()> {
        let key = |member: &Server| format!("from:{}", member.port());
        for member in &self.members {
            member
                .instance()
                .ask::<String>(&["SET", &key(member), value])?;
        }
        for (from, to) in self
            .members
            .iter()
            .flat_map(|from| self.members.iter().map(move |to| (from, to)))
        {
            wait_for_value(to.instance(), &key(from), value)?;
        }
        Ok(())
    }

    /// Waits until `INFO` of a node contains a text this many times.
    pub(super) fn wait_for_info(&self, at: usize, text: &str, count: usize) -> Result<()> {
        wait_for(text, TIMEOUT, || {
            let info: String = self.admin[at].ask(&["INFO"])?;
            ensure!(info.matches(text).count() == count, "{info}");
            Ok(Some(()))
        })
    }

    pub(super) fn member(&self, at: usize) -> Instance {
        self.members[at].instance()
    }

    /// Waits until each member exchanges its writes with the hub.
    pub(super) fn wait_until_streaming(&self) -> Result<()> {
        let mut members = self.members.iter().map(Server::instance);
        members.try_for_each(|one| one.wait_for_links(LinkKind::Peer, LinkState::Streaming, 1))
    }

    /// Waits until the members and the running nodes have the same data.
    pub(super) fn wait_until_equal(&self) -> Result<Duration> {
        let running = self.nodes.iter().filter(|node| node.id() != 0);
        let all = running.chain(&self.members).map(Server::instance);
        wait_until_equal(&all.collect::<Vec<_>>(), EQUAL_TIMEOUT)
    }
}

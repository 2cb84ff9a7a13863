//! A hub and its members, without an operator. Each member is connected through two proxies.

use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Proxy, Server, ports, wait_until_equal};
use tandem_proto::status::{LinkKind, LinkState, LinkStatus};

use crate::stage::{EQUAL_TIMEOUT, TIMEOUT};

/// Server id of the hub; members count from 1.
pub(crate) const HUB_ID: u32 = 100;
const CLUSTER_ID: &str = "0123456789012345678901234567890123456789";

/// A hub and its members.
pub(crate) struct Star {
    pub(crate) hub: Server,
    /// Replicas of the hub.
    pub(crate) replicas: Vec<Server>,
    pub(crate) members: Vec<Server>,
    /// The proxies of each member: the first carries records from the hub, and the second records to the hub.
    lines: Vec<[Proxy; 2]>,
}

impl Star {
    /// Starts a hub and this many members, all with these options, and waits until they stream.
    pub(crate) fn start(members: u32, options: &[(&str, &str)]) -> Result<Self> {
        Self::around(Self::hub(options)?, members, options)
    }

    /// A hub that does not run yet.
    pub(crate) fn hub(options: &[(&str, &str)]) -> Result<Server> {
        let id = HUB_ID.to_string();
        let own = [
            ("server-id", id.as_str()),
            ("cluster-id", CLUSTER_ID),
            ("hub", "yes"),
        ];
        Server::prepare(ports::free()?, &[&own, options].concat())
    }

    /// Starts a hub and this many members.
    pub(crate) fn around(mut hub: Server, count: u32, options: &[(&str, &str)]) -> Result<Self> {
        hub.start_again()?;
        let (mut members, mut lines) = (Vec::new(), Vec::new());
        for id in 1..=count {
            let id = id.to_string();
            let own = [("server-id", id.as_str()), ("cluster-id", CLUSTER_ID)];
            let member = Server::start(&[&own, options].concat())?;
            lines.push([
                Proxy::to_links_of(hub.port())?,
                Proxy::to_links_of(member.port())?,
            ]);
            members.push(member);
        }
        let star = Self {
            hub,
            replicas: Vec::new(),
            members,
            lines,
        };
        star.introduce()?;
        star.wait_until_streaming()?;
        Ok(star)
    }

    /// Lists the members on each other and on the hub, and links them with the hub.
    fn introduce(&self) -> Result<()> {
        let hub = HUB_ID.to_string();
        let names: Vec<String> = (1..=self.members.len()).map(|id| id.to_string()).collect();
        let mut members = vec!["TANDEM", "MEMBERS", hub.as_str()];
        members.extend(names.iter().map(String::as_str));
        let mut of_hub = vec!["TANDEM".to_owned(), "PEERS".to_owned()];
        self.hub.instance().ask::<String>(&members)?;
        for (at, id) in names.iter().enumerate() {
            let member = self.members[at].instance();
            let to_hub = self.lines[at][0].port().to_string();
            member.ask::<String>(&members)?;
            member.ask::<String>(&["TANDEM", "PEERS", "127.0.0.1", &to_hub, &hub])?;
            let to_member = self.lines[at][1].port().to_string();
            of_hub.extend(["127.0.0.1".to_owned(), to_member, id.clone()]);
        }
        let of_hub: Vec<&str> = of_hub.iter().map(String::as_str).collect();
        self.hub.instance().ask::<String>(&of_hub).map(drop)
    }

    /// Waits until all links stream.
    pub(crate) fn wait_until_streaming(&self) -> Result<()> {
        let streams =
            |one: Instance, count| one.wait_for_links(LinkKind::Peer, LinkState::Streaming, count);
        streams(self.hub.instance(), self.members.len())?;
        self.members
            .iter()
            .try_for_each(|one| streams(one.instance(), 1))
    }

    pub(crate) fn member(&self, at: usize) -> Instance {
        self.members[at].instance()
    }

    /// All instances.
    pub(crate) fn all(&self) -> Vec<Instance> {
        let hub = std::iter::once(&self.hub).chain(&self.replicas);
        hub.chain(&self.members).map(Server::instance).collect()
    }

    /// Waits until all instances have the same data.
    pub(crate) fn wait_until_equal(&self) -> Result<Duration> {
        wait_until_equal(&self.all(), EQUAL_TIMEOUT)
    }

    /// Cuts a member off.
    pub(crate) fn cut(&self, at: usize) {
        self.lines[at].iter().for_each(Proxy::cut);
    }

    pub(crate) fn heal(&self, at: usize) {
        self.lines[at].iter().for_each(Proxy::heal);
    }

    /// Delays every line by this much in each direction.
    pub(crate) fn delay(&self, by: Duration) {
        self.lines.iter().flatten().for_each(|one| one.delay(by));
    }

    /// Passes at most this many bytes a second over a member's line.
    pub(crate) fn throttle(&self, at: usize, bytes_per_second: u64) {
        for proxy in &self.lines[at] {
            proxy.throttle(bytes_per_second);
        }
    }

    /// Bytes that have passed all lines.
    pub(crate) fn bytes(&self) -> u64 {
        self.lines.iter().flatten().map(Proxy::bytes).sum()
    }

    /// The link by which a member pulls from the hub.
    pub(crate) fn link_of(&self, at: usize) -> Result<LinkStatus> {
        let links = self.member(at).status()?.links;
        let mut links = links.into_iter();
        let link = links.find(|link| link.kind == LinkKind::Peer);
        link.ok_or_else(|| anyhow::anyhow!("member {} has no link", at + 1))
    }

    /// Waits until a member has counted a full resync. It shows the new data before that.
    pub(crate) fn wait_for_full_resync(&self, at: usize) -> Result<()> {
        wait_for("a completed full resync", TIMEOUT, || {
            Ok((self.link_of(at)?.full_resyncs > 0).then_some(()))
        })
    }

    /// No record was received twice, or sent to the master that wrote it.
    pub(crate) fn check_that_nothing_travelled_twice(&self) -> Result<()> {
        for instance in self.all() {
            let info = instance.info("tandem")?;
            let twice = info.get("records_received_twice").map(String::as_str);
            let echoes = instance.echoes()?;
            ensure!(
                (twice, echoes) == (Some("0"), 0),
                "{instance}: {twice:?} received twice, {echoes} echoes"
            );
        }
        Ok(())
    }

    /// Waits until the hub has ended the reservation of a member, and has purged the log.
    pub(crate) fn wait_for_lost_place(&self, at: usize, segments_max: usize) -> Result<()> {
        let owner = format!("member:{}", at + 1);
        let hub = self.hub.instance();
        wait_for("a purged log", TIMEOUT, || {
            // Save first, because log that recovery needs is not purged.
            hub.ask::<String>(&["SAVE"])?;
            let reservations = hub.status()?.reservations;
            let has_ended = reservations
                .iter()
                .any(|one| one.owner == owner && one.needs_full_resync);
            let log = std::fs::read_dir(self.hub.data().join("db0/log"))?;
            Ok((has_ended && log.count() <= segments_max).then_some(()))
        })
    }
}

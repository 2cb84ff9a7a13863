//! Two masters whose links pass through proxies, and that lose their logs while they are cut off.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Proxy, ports};
use tandem_proto::Value;
use tandem_proto::status::{LinkKind, LinkState};

use super::check::{key_count, load_incompressible};
use super::request::{Order, Values, key_name};
use super::server::{Fsync, Kind, Server};
use super::settings::Settings;

/// Options with which a master keeps hardly any log for the other.
const SHORT_LOG: &str = "--binlog-file-size 8mb --expire-logs-nums 1 --peer-log-limit 1mb";
/// Size of the writes that push all earlier ones out of such a log.
const FILLER_MIB: usize = 20;
/// One of this many keys is changed or deleted.
const KEYS_PER_CHANGE: u64 = 1000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The cost of a transfer.
#[derive(Debug, Clone, Copy)]
pub struct Cost {
    /// Traffic in both directions.
    pub bytes: u64,
    /// Duration.
    pub elapsed: Duration,
}

/// The instances of each side.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// A master alone.
    Single,
    /// A master that is the primary of three voters.
    Quorum,
}

/// The keys that were changed or deleted while the masters were cut off.
#[derive(Debug)]
pub struct Changes(Vec<(String, Option<Vec<u8>>)>);

impl Changes {
    /// Returns the number of deleted keys.
    pub fn deleted(&self) -> u64 {
        self.0.iter().filter(|it| it.1.is_none()).count() as u64
    }
}

/// A running pair.
#[derive(Debug)]
pub struct Pair<'s> {
    settings: &'s Settings,
    value_bytes: usize,
    masters: [Server; 2],
    /// The other voters of both masters.
    replicas: Vec<Server>,
    proxies: [Proxy; 2],
}

impl<'s> Pair<'s> {
    /// Starts an empty pair.
    pub fn start(
        settings: &'s Settings,
        shape: Shape,
        value_bytes: usize,
        round_trip: Duration,
    ) -> Result<Self> {
        let ports = [ports::free()?, ports::free()?];
        let proxies = [Proxy::to_links_of(ports[0])?, Proxy::to_links_of(ports[1])?];
        for proxy in &proxies {
            proxy.delay(round_trip / 2);
        }
        let mut replicas = Vec::new();
        let mut start = |own: usize, other: usize| -> Result<Server> {
            // With its real port on its card, the other master would find a way around the proxy.
            let peer = format!(
                "--double-master-server-id {} --double-master-ip 127.0.0.1 --double-master-port {} \
                 --replica-announce-port {} --return-timeout 0",
                other + 1,
                proxies[other].port(),
                proxies[own].port()
            );
            let mut group = start_group(settings, shape, (own + 1, ports[own]), &peer)?;
            replicas.extend(group.split_off(1));
            Ok(group.remove(0))
        };
        let masters = [start(0, 1)?, start(1, 0)?];
        let pair = Self {
            settings,
            value_bytes,
            masters,
            replicas,
            proxies,
        };
        pair.wait_for_links(LinkState::Streaming)?;
        pair.wait_for_replicas()?;
        Ok(pair)
    }

    /// Returns one of the masters.
    pub fn master(&self) -> &Server {
        &self.masters[0]
    }

    /// Returns both masters.
    pub fn masters(&self) -> &[Server; 2] {
        &self.masters
    }

    /// Returns the replicas of both masters.
    pub fn replicas(&self) -> &[Server] {
        &self.replicas
    }

    /// Loads one master, and measures the copy to the other.
    pub fn fill(&self) -> Result<Cost> {
        let count = self.settings.key_count();
        self.cut()?;
        load_incompressible(self.master(), count, self.value_bytes)?;
        self.purge_log(self.master())?;
        let cost = self.heal()?;
        self.check_count(count)?;
        Ok(cost)
    }

    /// Lets a filled pair [diverge](Self::diverge), measures its resync, and checks the result.
    pub fn diverge_and_rejoin(&self) -> Result<Cost> {
        let changes = self.diverge()?;
        let cost = self.heal()?;
        self.check_count(self.settings.key_count() - changes.deleted())?;
        self.check_merged(&changes)?;
        Ok(cost)
    }

    /// Cuts a filled pair, changes and deletes random keys on both masters, and purges their logs.
    pub fn diverge(&self) -> Result<Changes> {
        let count = self.settings.key_count();
        let values = Values::incompressible(self.value_bytes, 2);
        let mut order = Order::shuffled(count, 2);
        let mut clients = [self.masters[0].client()?, self.masters[1].client()?];
        let mut changed = Vec::new();
        self.wait_for_replicas()?;
        self.cut()?;
        for turn in 0..count / KEYS_PER_CHANGE {
            let index = order.take().context("too few keys")?;
            let key = key_name(index);
            let client = &mut clients[turn as usize % 2];
            if turn % 4 < 2 {
                client.ask([b"SET".as_slice(), key.as_bytes(), values.of(index)])?;
                changed.push((key, Some(values.of(index).to_vec())));
            } else {
                client.ask(["DEL", &key])?;
                changed.push((key, None));
            }
        }
        for master in &self.masters {
            self.purge_log(master)?;
        }
        self.wait_for_replicas()?;
        Ok(Changes(changed))
    }

    /// Checks that all instances come to the same state, which has the changes.
    pub fn check_merged(&self, changes: &Changes) -> Result<()> {
        let mut client = self.master().client()?;
        for (key, expected) in &changes.0 {
            let found = client.ask(["GET", key])?;
            ensure!(
                found.as_bytes() == expected.as_deref(),
                "the change of {key} is lost"
            );
        }
        let digest = |server: &Server| -> Result<Value> {
            server.patient_client()?.ask(["TANDEM", "DIGEST", "0"])
        };
        wait_for("equal digests", self.settings.time_left(), || {
            let all = self.masters.iter().chain(&self.replicas);
            let digests: Vec<Value> = all.map(digest).collect::<Result<_>>()?;
            Ok(digests.iter().all(|it| *it == digests[0]).then_some(()))
        })
    }

    fn check_count(&self, count: u64) -> Result<()> {
        for master in &self.masters {
            let found = key_count(&mut master.patient_client()?)?;
            ensure!(found == count, "a master has {found} of {count} keys");
        }
        Ok(())
    }

    /// Waits until each replica follows the log, with as many keys as its master.
    fn wait_for_replicas(&self) -> Result<()> {
        let count = |server: &Server| key_count(&mut server.patient_client()?);
        for (at, replica) in self.replicas.iter().enumerate() {
            let master = &self.masters[2 * at / self.replicas.len()];
            wait_for("a replica", self.settings.time_left(), || {
                let links = Instance::at(replica.port()).status()?.links;
                let follows = links.iter().any(|it| it.state == LinkState::Streaming);
                Ok((follows && count(replica)? == count(master)?).then_some(()))
            })?;
        }
        Ok(())
    }

    fn cut(&self) -> Result<()> {
        self.proxies.iter().for_each(Proxy::cut);
        self.wait_for_links(LinkState::Connecting)
    }

    fn wait_for_links(&self, state: LinkState) -> Result<()> {
        for master in &self.masters {
            Instance::at(master.port()).wait_for_links(LinkKind::Peer, state, 1)?;
        }
        Ok(())
    }

    /// Removes all writes so far from the log of a master.
    fn purge_log(&self, master: &Server) -> Result<()> {
        let mut client = master.patient_client()?;
        let written = master.info_number("master_repl_offset")?;
        let filler = "x".repeat(1 << 20);
        for _ in 0..FILLER_MIB {
            client.ask(["SET", "filler", &filler])?;
        }
        client.ask(["DEL", "filler"])?;
        wait_for("the purge of the log", self.settings.time_left(), || {
            client.ask(["SAVE"])?;
            let first = master.info_number("repl_backlog_first_byte_offset")?;
            Ok((first > written + 1).then_some(()))
        })
    }

    /// Connects the masters, and waits for their resync. The time leaves out the backoff before they dial.
    pub fn heal(&self) -> Result<Cost> {
        let traffic = || self.proxies.iter().map(Proxy::bytes).sum::<u64>();
        let before = traffic();
        let mut elapsed = Duration::ZERO;
        self.proxies.iter().for_each(Proxy::heal);
        loop {
            self.settings.ensure_time()?;
            let polled = Instant::now();
            let mut states: Vec<LinkState> = Vec::new();
            for master in &self.masters {
                let links = Instance::at(master.port()).status()?.links;
                let peers = links.iter().filter(|link| link.kind == LinkKind::Peer);
                states.extend(peers.map(|link| link.state));
            }
            if states == [LinkState::Streaming; 2] {
                break;
            }
            std::thread::sleep(POLL_INTERVAL);
            if states.contains(&LinkState::FullResync) {
                elapsed += polled.elapsed();
            }
        }
        let bytes = traffic() - before;
        Ok(Cost { bytes, elapsed })
    }
}

/// Starts a master with the options of its `peer`, followed by its replicas.
fn start_group(
    settings: &Settings,
    shape: Shape,
    (server_id, primary): (usize, u16),
    peer: &str,
) -> Result<Vec<Server>> {
    let mut ports = vec![primary];
    if shape == Shape::Quorum {
        ports.extend([ports::free()?, ports::free()?]);
    }
    let voters: Vec<String> = ports.iter().map(|it| format!("127.0.0.1:{it}")).collect();
    let (voters, common) = (
        voters.join(" "),
        format!("--server-id {server_id} {SHORT_LOG}"),
    );
    let start = |&port: &u16| {
        let mut words: Vec<&str> = common.split(' ').collect();
        if shape == Shape::Quorum {
            // A saturated machine must not move the primary during a measurement.
            words.extend(["--sync-voters", &voters, "--election-timeout", "60000"]);
            // The first voter answers before the others have started.
            words.extend(["--return-timeout", "0"]);
        }
        if port == primary {
            words.extend(peer.split(' '));
        }
        Server::start_on(settings, Kind::Tandem, Fsync::Everysec, port, &words)
    };
    ports.iter().map(start).collect()
}

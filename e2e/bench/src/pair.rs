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

/// A running pair.
#[derive(Debug)]
pub struct Pair<'s> {
    settings: &'s Settings,
    value_bytes: usize,
    masters: [Server; 2],
    proxies: [Proxy; 2],
}

impl<'s> Pair<'s> {
    /// Starts an empty pair.
    pub fn start(settings: &'s Settings, value_bytes: usize, round_trip: Duration) -> Result<Self> {
        let ports = [ports::free()?, ports::free()?];
        let proxies = [Proxy::to_links_of(ports[0])?, Proxy::to_links_of(ports[1])?];
        for proxy in &proxies {
            proxy.delay(round_trip / 2);
        }
        let start = |own: usize, other: usize| {
            let options = format!(
                "--server-id {} --double-master-server-id {} --double-master-ip 127.0.0.1 \
                 --double-master-port {} --on-lost-place merge {SHORT_LOG}",
                own + 1,
                other + 1,
                proxies[other].port()
            );
            let words: Vec<&str> = options.split(' ').collect();
            Server::start_on(settings, Kind::Tandem, Fsync::Everysec, ports[own], &words)
        };
        let masters = [start(0, 1)?, start(1, 0)?];
        let pair = Self {
            settings,
            value_bytes,
            masters,
            proxies,
        };
        pair.wait_for_links(LinkState::Streaming)?;
        Ok(pair)
    }

    /// Returns one of the masters.
    pub fn master(&self) -> &Server {
        &self.masters[0]
    }

    /// Loads one master, and measures the copy to the other.
    pub fn fill(&self) -> Result<Cost> {
        let count = self.settings.key_count();
        self.cut()?;
        load_incompressible(self.master(), count, self.value_bytes)?;
        self.purge_log(self.master())?;
        self.heal(count)
    }

    /// Changes and deletes random keys on both masters of a filled pair, measures their resync, and checks the result.
    pub fn diverge_and_rejoin(&self) -> Result<Cost> {
        let count = self.settings.key_count();
        let values = Values::incompressible(self.value_bytes, 2);
        let mut order = Order::shuffled(count, 2);
        let mut clients = [self.masters[0].client()?, self.masters[1].client()?];
        let mut changed = Vec::new();
        let mut keys_left = count;
        self.cut()?;
        for turn in 0..count / KEYS_PER_CHANGE {
            let index = order.take().context("too few keys")?;
            let key = key_name(index);
            let client = &mut clients[turn as usize % 2];
            if turn % 4 < 2 {
                client.ask([b"SET".as_slice(), key.as_bytes(), values.of(index)])?;
                changed.push((key, Some(values.of(index))));
            } else {
                client.ask(["DEL", &key])?;
                changed.push((key, None));
                keys_left -= 1;
            }
        }
        for master in &self.masters {
            self.purge_log(master)?;
        }
        let cost = self.heal(keys_left)?;
        let mut client = self.master().client()?;
        for (key, expected) in changed {
            let found = client.ask(["GET", &key])?;
            ensure!(found.as_bytes() == expected, "the change of {key} is lost");
        }
        let digest = |master: &Server| -> Result<Value> {
            master.patient_client()?.ask(["TANDEM", "DIGEST", "0"])
        };
        ensure!(
            digest(&self.masters[0])? == digest(&self.masters[1])?,
            "the masters differ"
        );
        Ok(cost)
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

    /// Connects the masters, which must end with `count` keys. The time leaves out the backoff before they dial.
    fn heal(&self, count: u64) -> Result<Cost> {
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
                states.extend(links.iter().map(|link| link.state));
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
        for master in &self.masters {
            let found = key_count(&mut master.patient_client()?)?;
            ensure!(found == count, "a master has {found} of {count} keys");
        }
        Ok(Cost { bytes, elapsed })
    }
}

//! The price of quorum mode. Every group has a primary and two replicas, each with a log.
//!
//! Writes are compared with Redis or Valkey, whose clients send `WAIT` together with each write, so that they too need
//! only one round trip. Reads are compared with Tandem in `Async` mode.

use std::time::Duration;

use anyhow::Result;
use tandem_e2e::story::ports;
use tandem_e2e::usage::cpu_seconds;

use super::check::load_keys;
use super::load::Load;
use super::request::{Operation, Order, Requests};
use super::server::{Fsync, Kind, Server};
use super::settings::Settings;
use super::table::{Better, Row, Table};

const VALUE_BYTES: usize = 100;
/// How long the replicas may take to catch up.
const SYNC_TIMEOUT: Duration = Duration::from_mins(1);

/// How a group replicates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Redis,
    Async,
    Quorum,
}

/// Measures writes with each setting of `appendfsync`, and then reads.
pub fn run(settings: &Settings, table: &mut Table) -> Result<()> {
    let requests = |operation| Requests::new(operation, VALUE_BYTES);
    let set = requests(Operation::Set);
    for (fsync, wait) in [
        (Fsync::Everysec, "WAIT 1 0"),
        (Fsync::Always, "WAITAOF 1 1 0"),
    ] {
        let baseline = Group::start(settings, Mode::Redis, fsync)?;
        let quorum = Group::start(settings, Mode::Quorum, fsync)?;
        let waiting = requests(Operation::Set).followed_by(wait);
        let name = format!("SET, {}; baseline: `{wait}` after each", fsync.word());
        table.add(&compare(
            settings,
            &name,
            [(&baseline, &waiting), (&quorum, &set)],
        )?);
    }
    let baseline = Group::start(settings, Mode::Async, Fsync::Everysec)?;
    let quorum = Group::start(settings, Mode::Quorum, Fsync::Everysec)?;
    for (name, reads) in [
        ("GET", requests(Operation::Get)),
        (
            "GET with 10 % SET",
            requests(Operation::Get).mixed_with(10, set),
        ),
    ] {
        let name = format!("{name}, everysec; baseline: Async");
        table.add(&compare(
            settings,
            &name,
            [(&baseline, &reads), (&quorum, &reads)],
        )?);
    }
    Ok(())
}

fn compare(settings: &Settings, name: &str, sides: [(&Group, &Requests); 2]) -> Result<Row> {
    let mut row = Row::new(format!("{name}, /s"), Better::Higher);
    for round in 0..settings.rounds {
        settings.ensure_time()?;
        let [baseline, quorum] =
            sides.map(|(group, requests)| group.measure(settings, requests, round as u64 + 1));
        let (baseline, quorum) = (baseline?, quorum?);
        row.pairs.push((baseline.0, quorum.0));
        row.cpu_us.push((baseline.1, quorum.1));
    }
    Ok(row)
}

/// A primary, followed by its two replicas.
struct Group(Vec<Server>);

impl Group {
    /// Starts a group and loads its keys.
    fn start(settings: &Settings, mode: Mode, fsync: Fsync) -> Result<Self> {
        let ports = [ports::free()?, ports::free()?, ports::free()?];
        let kind = match mode {
            Mode::Redis => Kind::Redis,
            Mode::Async | Mode::Quorum => Kind::Tandem,
        };
        let voters = ports.map(|port| format!("127.0.0.1:{port}")).join(" ");
        let primary = format!("127.0.0.1 {}", ports[0]);
        let start = |port: u16| {
            let mut more = Vec::new();
            if mode == Mode::Quorum {
                more.extend(["--sync-voters", voters.as_str()]);
            }
            if port != ports[0] {
                more.extend(["--replicaof", primary.as_str()]);
            }
            Server::start_on(settings, kind, fsync, port, &more)
        };
        let group = Self(ports.into_iter().map(start).collect::<Result<_>>()?);
        group.wait_for_replicas()?;
        load_keys(&group.0[0], settings.key_count(), VALUE_BYTES)?;
        group.wait_for_replicas()?;
        Ok(group)
    }

    /// Waits until both replicas have all writes, so that no work is left for the next measurement.
    fn wait_for_replicas(&self) -> Result<()> {
        self.0[0].wait_for_replicas(2, SYNC_TIMEOUT)
    }

    /// Returns the requests per second, and the CPU microseconds that all three servers need for one.
    fn measure(&self, settings: &Settings, requests: &Requests, seed: u64) -> Result<(f64, f64)> {
        let cpu = || -> Result<f64> { self.0.iter().map(|one| cpu_seconds(one.id())).sum() };
        let (primary, before) = (&self.0[0], cpu()?);
        let order = Order::random(settings.key_count(), seed);
        let load = Load {
            time_max: Some(settings.cell_time()),
            ..Load::new(primary.address(), requests, order)
        };
        let report = primary.serve(load)?;
        self.wait_for_replicas()?;
        let commands = requests.commands as f64;
        let cpu_us = (cpu()? - before) * 1e6 * commands / report.requests as f64;
        Ok((report.rate() / commands, cpu_us))
    }
}

//! The price of quorum mode. Every group has a primary and two replicas, each with a log.
//!
//! Writes are compared with Redis or Valkey, whose clients send `WAIT` together with each write, so that they too need
//! only one round trip, and with clients that do not wait at all. Reads are compared with Tandem in `Async`
//! mode.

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
use super::work::Work;

const VALUE_BYTES: usize = 100;
/// How long the replicas may take to catch up.
const SYNC_TIMEOUT: Duration = Duration::from_mins(1);

/// How a group replicates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Redis,
    Async,
    Quorum,
}

/// The load on one side of a comparison.
#[derive(Clone, Copy)]
enum Side<'r> {
    Requests(&'r Requests),
    Jobs,
}

/// Measures writes with each setting of `appendfsync`, and then reads.
pub fn run(settings: &Settings, table: &mut Table) -> Result<()> {
    let requests = |operation| Requests::new(operation, VALUE_BYTES);
    let (set, get) = (requests(Operation::Set), requests(Operation::Get));
    let waiting = requests(Operation::Set).followed_by("WAIT 1 0");
    let syncing = requests(Operation::Set).followed_by("WAITAOF 1 1 0");
    let mix = requests(Operation::Get).mixed_with(10, requests(Operation::Set));
    let [set, get, waiting, syncing, mix] =
        [&set, &get, &waiting, &syncing, &mix].map(Side::Requests);
    let (redis, fsync) = (Mode::Redis, Fsync::Everysec);
    for (name, baseline, fsync, sides) in [
        (
            "SET, everysec; baseline: no waiting",
            redis,
            fsync,
            [set, set],
        ),
        (
            "BullMQ job, everysec; baseline: no waiting",
            redis,
            fsync,
            [Side::Jobs; 2],
        ),
        (
            "SET, everysec; baseline: `WAIT 1 0` after each",
            redis,
            fsync,
            [waiting, set],
        ),
        (
            "SET, always; baseline: `WAITAOF 1 1 0` after each",
            redis,
            Fsync::Always,
            [syncing, set],
        ),
        (
            "GET, everysec; baseline: Async",
            Mode::Async,
            fsync,
            [get, get],
        ),
        (
            "GET with 10 % SET, everysec; baseline: Async",
            Mode::Async,
            fsync,
            [mix, mix],
        ),
    ] {
        if settings.wants_row(name) {
            let groups = [
                Group::start(settings, baseline, fsync)?,
                Group::start(settings, Mode::Quorum, fsync)?,
            ];
            match compare(settings, name, &groups, sides) {
                Ok(row) => table.add(&row),
                Err(error) => table.add_not_available(name, &error),
            }
        }
    }
    Ok(())
}

fn compare(
    settings: &Settings,
    name: &str,
    groups: &[Group; 2],
    sides: [Side<'_>; 2],
) -> Result<Row> {
    let mut row = Row::new(format!("{name}, /s"), Better::Higher);
    for round in 1..=settings.rounds as u64 {
        settings.ensure_time()?;
        let baseline = groups[0].measure(settings, sides[0], round)?;
        let quorum = groups[1].measure(settings, sides[1], round)?;
        row.pairs.push((baseline.0, quorum.0));
        row.cpu_us.push((baseline.1, quorum.1));
    }
    Ok(row)
}

/// A primary, followed by its two replicas.
pub(crate) struct Group(pub(crate) Vec<Server>);

impl Group {
    /// Starts a group and loads its keys.
    pub(crate) fn start(settings: &Settings, mode: Mode, fsync: Fsync) -> Result<Self> {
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
                // A saturated machine must not move the primary during a measurement.
                more.extend(["--election-timeout", "60000"]);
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
    fn measure(&self, settings: &Settings, side: Side<'_>, seed: u64) -> Result<(f64, f64)> {
        let cpu = || -> Result<f64> { self.0.iter().map(|one| cpu_seconds(one.id())).sum() };
        let (primary, before) = (&self.0[0], cpu()?);
        let order = Order::random(settings.key_count(), seed);
        let (rate, count) = match side {
            Side::Requests(requests) => {
                let report = primary.serve(Load {
                    time_max: Some(settings.cell_time()),
                    ..Load::new(primary.address(), requests, order)
                })?;
                (
                    report.rate() / requests.commands as f64,
                    report.requests / requests.commands,
                )
            }
            Side::Jobs => {
                let count = Work::Job.scaled(settings.operations());
                (Work::Job.run(settings, primary, order, count)?, count)
            }
        };
        self.wait_for_replicas()?;
        Ok((rate, (cpu()? - before) * 1e6 / count as f64))
    }
}

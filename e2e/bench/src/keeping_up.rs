//! Whether a replica keeps up: the rate at which it applies writes, beside the rate at which its primary accepts them.
//!
//! The two take turns, so that each has all of the servers' cores. The replica is stopped while the primary accepts a
//! fixed number of writes, and then works off that backlog. Its time includes what the primary needs to send it.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use rustix::process::Signal;
use tandem_e2e::usage::cpu_seconds;

use super::request::Order;
use super::server::{Kind, Server};
use super::settings::Settings;
use super::table::{Better, Row, Table};
use super::work::Work;

/// How long the replica may take to catch up.
const SYNC_TIMEOUT: Duration = Duration::from_mins(5);
/// Number of cores for each thread of the load, if it is not pinned to one.
const CORES_PER_LOAD: usize = 4;

/// The writes, each with a pipeline of 16.
const WRITES: [(&str, &str); 4] = [
    (
        "SET, 100 B",
        concat!(
            "SET key:############ ",
            "??????????????????????????????????????????????????",
            "??????????????????????????????????????????????????"
        ),
    ),
    ("INCR", "INCR counter:############"),
    (
        "MULTI, HSET, EXPIRE, EXEC",
        "MULTI; HSET session:############ user ??????????; EXPIRE session:############ 600; EXEC",
    ),
    ("ZADD to one key", "ZADD board ~~~~~~ player:############"),
];

/// Measures each kind of write on a new primary and replica.
pub fn run(settings: &Settings, table: &mut Table) {
    for (name, text) in WRITES {
        if settings.wants_row(name) {
            match compare(settings, name, Work::Commands(text, 16)) {
                Ok(row) => table.add(&row),
                Err(error) => table.add_not_available(name, &error),
            }
        }
    }
}

fn compare(settings: &Settings, name: &str, work: Work) -> Result<Row> {
    let primary = Server::start(settings, Kind::Tandem, &[])?;
    let address = format!("127.0.0.1 {}", primary.port());
    let replica = Server::start(settings, Kind::Tandem, &["--replicaof", &address])?;
    primary.wait_for_replicas(1, SYNC_TIMEOUT)?;
    let resyncs = primary.info_number("sync_full")?;
    let mut row = Row::new(format!("{name}, /s"), Better::Higher);
    for round in 1..=settings.rounds as u64 {
        settings.ensure_time()?;
        let before = [cpu_seconds(primary.id())?, cpu_seconds(replica.id())?];
        replica.signal(Signal::STOP)?;
        let begun = Instant::now();
        let written = write(settings, &primary, work, round);
        let accepted = begun.elapsed();
        replica.signal(Signal::CONT)?;
        let count = written? as f64;
        let begun = Instant::now();
        primary.wait_for_replicas(1, SYNC_TIMEOUT)?;
        let applied = begun.elapsed();
        row.pairs.push((
            count / accepted.as_secs_f64(),
            count / applied.as_secs_f64(),
        ));
        row.cpu_us.push((
            (cpu_seconds(primary.id())? - before[0]) * 1e6 / count,
            (cpu_seconds(replica.id())? - before[1]) * 1e6 / count,
        ));
    }
    ensure!(
        primary.info_number("sync_full")? == resyncs,
        "the replica got a full resync instead of the log"
    );
    Ok(row)
}

/// Writes to random keys, and returns the number of writes.
fn write(settings: &Settings, primary: &Server, work: Work, round: u64) -> Result<u64> {
    // A pinned load sees one core.
    let loads = std::thread::available_parallelism()?.get();
    let loads = loads.div_ceil(CORES_PER_LOAD) as u64;
    let each = work.scaled(settings.operations());
    std::thread::scope(|scope| {
        let start = |load: u64| {
            let order = Order::random(settings.key_count(), round * loads + load);
            scope.spawn(move || work.run(settings, primary, order, each))
        };
        let running: Vec<_> = (0..loads).map(start).collect();
        for load in running {
            load.join().map_err(|_| anyhow!("the load panicked"))??;
        }
        Ok(loads * each)
    })
}

//! The price of `appendfsync always`, which is the default, on volumes with slow writes. Each server has its own: ext4
//! on a [simulated device](super::device).

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::ports;
use tandem_e2e::usage::cpu_seconds;
use tandem_proto::admin::{AdminCommand, ShardsCommand};
use tandem_proto::shards::{Assignment, Map, Partition, Shard};
use tandem_proto::{Address, ShardId};

use super::check::load_each;
use super::latency::{connect, time};
use super::load::{CONNECTIONS, Load};
use super::quorum::{Group, Mode};
use super::request::{Operation, Order, Requests};
use super::server::{Fsync, Kind, Server};
use super::settings::Settings;
use super::table::{Better, Row, Table, median};
use super::volume::Volume;

const VALUE_BYTES: usize = 100;
/// Number of commands or syncs from which a median is taken.
const SAMPLES: u64 = 500;
/// Time between two reads, which spreads them over many rounds of writes.
const READ_PAUSE: Duration = Duration::from_millis(1);
/// How long a shard may take to create its partitions, and a replica to catch up.
const SETUP_TIMEOUT: Duration = Duration::from_mins(1);

/// Measures a row, whose name is given.
type Measure = fn(&Settings, String) -> Result<Row>;

const ROWS: [(&str, Measure); 7] = [
    ("sync of an append, median ms; baseline: overwrite", syncs),
    (
        "SET by 50 clients, /s; baseline: Redis, always",
        beside_redis,
    ),
    ("SET on 16 databases, /s; baseline: one", databases),
    ("SET on 256 partitions, /s; baseline: one", partitions),
    (
        "SET on a quorum by 200 clients, /s; baseline: everysec",
        quorum,
    ),
    (
        "GET on a quorum beside 50 writers, median ms; baseline: no writers",
        reads,
    ),
    ("SET by 1 client, median ms; baseline: everysec", one_client),
];

/// Measures each row with fresh servers and volumes.
pub fn run(settings: &Settings, table: &mut Table) {
    for (name, measure) in ROWS {
        if settings.wants_row(name) {
            let row = settings.ensure_time();
            match row.and_then(|()| measure(settings, name.to_owned())) {
                Ok(row) => table.add(&row),
                Err(error) => table.add_not_available(name, &error),
            }
        }
    }
}

/// Measures the volume itself: an overwrite should take one write of the device, and an append three.
fn syncs(settings: &Settings, name: String) -> Result<Row> {
    let write_time = settings.write_time().context("the volume is not slow")?;
    let volume = Volume::slow(settings.dir.as_deref(), write_time)?;
    let file = File::create(volume.path().join("file"))?;
    let pass = || -> Result<f64> {
        let mut times_ms = Vec::new();
        for block in 0..SAMPLES {
            let begun = Instant::now();
            file.write_all_at(&[1; 4096], block * 4096)?;
            file.sync_data()?;
            times_ms.push(begun.elapsed().as_secs_f64() * 1e3);
        }
        Ok(median(times_ms.into_iter()))
    };
    let append = pass()?;
    Ok(Row {
        pairs: vec![(pass()?, append)],
        ..Row::new(name, Better::Lower)
    })
}

fn beside_redis(settings: &Settings, name: String) -> Result<Row> {
    let redis = start(settings, Kind::Redis, Fsync::Always, &[])?;
    let tandem = start(settings, Kind::Tandem, Fsync::Always, &[])?;
    rates(settings, name, CONNECTIONS, [(&[redis], 1), (&[tandem], 1)])
}

fn databases(settings: &Settings, name: String) -> Result<Row> {
    let one = start(settings, Kind::Tandem, Fsync::Always, &[])?;
    let many = start(settings, Kind::Tandem, Fsync::Always, &[])?;
    rates(settings, name, CONNECTIONS, [(&[one], 1), (&[many], 16)])
}

fn partitions(settings: &Settings, name: String) -> Result<Row> {
    let (one, many) = (start_shard(settings, 1)?, start_shard(settings, 256)?);
    rates(settings, name, CONNECTIONS, [(&[one], 1), (&[many], 1)])
}

fn quorum(settings: &Settings, name: String) -> Result<Row> {
    let everysec = Group::start(settings, Mode::Quorum, Fsync::Everysec)?;
    let always = Group::start(settings, Mode::Quorum, Fsync::Always)?;
    rates(settings, name, 200, [(&everysec.0, 1), (&always.0, 1)])
}

/// Measures reads of keys that the writers leave alone.
fn reads(settings: &Settings, name: String) -> Result<Row> {
    let group = Group::start(settings, Mode::Quorum, Fsync::Always)?;
    let primary = &group.0[0];
    load_each(primary, &Requests::parse("SET still:### value"), 0..1000)?;
    let stream = &mut connect(primary)?;
    let mut read = || Ok(time(stream, "GET still:~~~", SAMPLES, 1, READ_PAUSE)?[0]);
    let writes = Requests::new(Operation::Set, VALUE_BYTES);
    let mut row = Row::new(name, Better::Lower);
    for round in 1..=settings.rounds as u64 {
        primary.wait_for_replicas(2, SETUP_TIMEOUT)?;
        let alone = read()?;
        let order = Order::random(settings.key_count(), round);
        let (beside, _) = Load::new(primary.address(), &writes, order).run_during(&mut read)?;
        row.pairs.push((alone, beside));
    }
    Ok(row)
}

fn one_client(settings: &Settings, name: String) -> Result<Row> {
    let everysec = start(settings, Kind::Tandem, Fsync::Everysec, &[])?;
    let always = start(settings, Kind::Tandem, Fsync::Always, &[])?;
    let line = format!("SET key:###### {}", "?".repeat(VALUE_BYTES));
    let write = |server| -> Result<f64> {
        Ok(time(&mut connect(server)?, &line, SAMPLES, 1, Duration::ZERO)?[0])
    };
    let mut row = Row::new(name, Better::Lower);
    for _ in 0..settings.rounds {
        row.pairs.push((write(&everysec)?, write(&always)?));
    }
    Ok(row)
}

/// Compares the rates of SET. A side has a primary, followed by its replicas, and the number of databases to use.
fn rates(
    settings: &Settings,
    name: String,
    connections: usize,
    sides: [(&[Server], usize); 2],
) -> Result<Row> {
    let requests = Requests::new(Operation::Set, VALUE_BYTES);
    let measure = |(servers, databases): (&[Server], usize), seed| -> Result<(f64, f64)> {
        let cpu = || -> Result<f64> { servers.iter().map(|one| cpu_seconds(one.id())).sum() };
        let (primary, before) = (&servers[0], cpu()?);
        let order = Order::random(settings.key_count() / databases as u64, seed);
        let report = primary.serve(Load {
            connections,
            databases,
            time_max: Some(settings.cell_time()),
            ..Load::new(primary.address(), &requests, order)
        })?;
        primary.wait_for_replicas(servers.len() as i64 - 1, SETUP_TIMEOUT)?;
        let cpu_us = (cpu()? - before) * 1e6 / report.requests as f64;
        Ok((report.rate(), cpu_us))
    };
    let mut row = Row::new(name, Better::Higher);
    for round in 0..=settings.rounds as u64 {
        let (baseline, subject) = (measure(sides[0], round)?, measure(sides[1], round)?);
        // The first round creates the files.
        if round > 0 {
            row.pairs.push((baseline.0, subject.0));
            row.cpu_us.push((baseline.1, subject.1));
        }
    }
    Ok(row)
}

fn start(settings: &Settings, kind: Kind, fsync: Fsync, more: &[&str]) -> Result<Server> {
    Server::start_on(settings, kind, fsync, ports::free()?, more)
}

/// Starts the only shard of a cluster, and writes to each of its partitions.
fn start_shard(settings: &Settings, partitions: usize) -> Result<Server> {
    let count = partitions.to_string();
    let more = ["--cluster-enabled", "yes", "--databases", &count];
    let server = start(settings, Kind::Tandem, Fsync::Always, &more)?;
    let primary = Address {
        host: "127.0.0.1".into(),
        port: server.port(),
    };
    let (shard, replicas) = (ShardId(0), None);
    let map = Map {
        id: "bench".into(),
        epoch: 1,
        shards: [(shard, Shard { primary, replicas })].into(),
        partitions: vec![Partition::new(shard, 0, None); partitions],
    };
    let set = AdminCommand::Shards(ShardsCommand::Set(Assignment { shard, map }));
    server.client()?.ask(set.to_args())?;
    let requests = Requests::parse("SET first:#### value");
    wait_for("a write to each partition", SETUP_TIMEOUT, || {
        load_each(&server, &requests, 0..10_000).map(Some)
    })?;
    Ok(server)
}

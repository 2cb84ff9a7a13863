//! Section 3: replication lag under load.
//!
//! ```text
//! load ──20 k SET/s──▶ source ──link──▶ target ◀── GET, polled
//! probe ─── SET n ────▶   └──────── delay: from sending n until n is read ────────┘
//! ```

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::load::Load;
use super::request::{Operation, Order, Requests};
use super::server::{Fsync, Kind, Server};
use super::settings::Settings;
use super::table::{Better, Table, percentile};
use tandem_e2e::client::{Client, watch_for};
use tandem_e2e::story::ports;

/// Background writes per second.
const LOAD_RATE: f64 = 20_000.0;
/// Size of the values of the background writes.
const VALUE_BYTES: usize = 100;
/// The key that the probe writes. It also serves to detect that a link is up.
const PROBE_KEY: &str = "lag:probe";
/// How long a link may take to come up.
const LINK_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for one write to become visible on the target.
const DELAY_MAX: Duration = Duration::from_secs(10);
/// Pause between two reads of the probe key, so that polling adds no significant load.
const READ_INTERVAL: Duration = Duration::from_micros(50);

/// Measures a replica of each server, and compares a pair of masters with the Redis replica.
pub fn run(settings: &Settings, table: &mut Table) {
    let redis = Pair::replica(settings, Kind::Redis);
    let replica = Pair::replica(settings, Kind::Tandem);
    compare(settings, table, "replica", &redis, &replica);
    drop(replica);
    let double_master = Pair::double_master(settings);
    compare(
        settings,
        table,
        "double master (Redis: replica)",
        &redis,
        &double_master,
    );
}

fn compare(
    settings: &Settings,
    table: &mut Table,
    name: &str,
    redis: &Result<Pair>,
    tandem: &Result<Pair>,
) {
    let rounds: Vec<_> = (0..settings.rounds)
        .map(|round| {
            [redis, tandem].map(|pair| match pair {
                Ok(pair) => pair.measure(settings, round as u64),
                Err(error) => Err(anyhow::anyhow!("{error:#}")),
            })
        })
        .collect();
    let load = format!("{} k SET/s", LOAD_RATE / 1000.0);
    let delays = [
        format!("lag of {name} under {load}, p50, ms"),
        format!("lag of {name} under {load}, p99, ms"),
    ];
    table.add_measured(Better::Lower, &delays, &rounds);
}

/// A source, and a target that replicates from it.
struct Pair {
    source: Server,
    target: Server,
}

impl Pair {
    fn replica(settings: &Settings, kind: Kind) -> Result<Self> {
        let source = Server::start(settings, kind, &[])?;
        let target = Server::start(settings, kind, &[])?;
        let port = source.port().to_string();
        target
            .client()?
            .ask(["REPLICAOF", "127.0.0.1", &port])
            .context("REPLICAOF")?;
        let pair = Self { source, target };
        pair.wait_for_link(false)?;
        Ok(pair)
    }

    fn double_master(settings: &Settings) -> Result<Self> {
        let ports = [ports::free()?, ports::free()?];
        ensure!(ports[0] != ports[1], "the same free port twice");
        let start = |own: usize| {
            let peer = 1 - own;
            let words = format!(
                "--server-id {} --double-master-ip 127.0.0.1 --double-master-port {} --double-master-server-id {} \
                 --return-timeout 0",
                own + 1,
                ports[peer],
                peer + 1
            );
            let more: Vec<&str> = words.split(' ').collect();
            Server::start_on(settings, Kind::Tandem, Fsync::Everysec, ports[own], &more)
        };
        let pair = Self {
            source: start(0)?,
            target: start(1)?,
        };
        pair.wait_for_link(true)?;
        Ok(pair)
    }

    /// Waits until a write on one side is visible on the other.
    fn wait_for_link(&self, both_ways: bool) -> Result<()> {
        let mut ends = vec![(&self.source, &self.target)];
        if both_ways {
            ends.push((&self.target, &self.source));
        }
        for (from, to) in ends {
            from.client()?.ask(["SET", PROBE_KEY, "0"])?;
            let mut reader = to.client()?;
            watch_for("the first write on the other side", LINK_TIMEOUT, || {
                let reply = reader.ask(["GET", PROBE_KEY])?;
                Ok(reply.as_bytes().map(|_| ()))
            })?;
            from.client()?.ask(["DEL", PROBE_KEY])?;
            watch_for("the first removal on the other side", LINK_TIMEOUT, || {
                let reply = reader.ask(["GET", PROBE_KEY])?;
                Ok(reply.as_bytes().is_none().then_some(()))
            })?;
        }
        Ok(())
    }

    /// Returns p50 and p99 in milliseconds.
    fn measure(&self, settings: &Settings, round: u64) -> Result<Vec<f64>> {
        settings.ensure_time()?;
        let requests = Requests::new(Operation::Set, VALUE_BYTES);
        let load = Load {
            rate: Some(LOAD_RATE),
            ..Load::new(
                self.source.address(),
                &requests,
                Order::random(settings.key_count(), round + 1),
            )
        };
        let probe = || self.probe(settings.cell_time() * 2, round);
        let (mut delays_us, report) = load.run_during(probe)?;
        ensure!(
            report.rate() > LOAD_RATE * 0.9,
            "only {:.0} of {LOAD_RATE} SET/s were reached",
            report.rate()
        );
        Ok([0.5, 0.99]
            .map(|share| percentile(&mut delays_us, share) / 1000.0)
            .to_vec())
    }

    /// Probes for `time`, and returns the delays in microseconds.
    fn probe(&self, time: Duration, round: u64) -> Result<Vec<u32>> {
        let mut writer = self.source.client()?;
        let mut reader = self.target.client()?;
        let mut random = fastrand::Rng::with_seed(round + 1);
        let mut delays_us = Vec::new();
        let start = Instant::now();
        let mut number = 0_i64;
        // Earlier rounds wrote to the same key.
        let first = i64::try_from(round).unwrap_or_default() << 32;
        while start.elapsed() < time {
            number += 1;
            let sent = Instant::now();
            writer.ask(["SET", PROBE_KEY, &(first + number).to_string()])?;
            while read_number(&mut reader)? < first + number {
                ensure!(
                    sent.elapsed() < DELAY_MAX,
                    "a write was not seen within {} s",
                    DELAY_MAX.as_secs()
                );
                std::thread::sleep(READ_INTERVAL);
            }
            delays_us.push(u32::try_from(sent.elapsed().as_micros()).unwrap_or(u32::MAX));
            // Jitter keeps the probe from synchronising with the bursts of the load.
            std::thread::sleep(Duration::from_micros(500 + random.u64(..2000)));
        }
        Ok(delays_us)
    }
}

fn read_number(reader: &mut Client) -> Result<i64> {
    Ok(reader.ask(["GET", PROBE_KEY])?.as_integer().unwrap_or(-1))
}

//! Data many times larger than memory, beside Kvrocks. The servers run one after the other, each in a control group.

use std::time::{Duration, Instant};

use anyhow::Result;
use tandem_e2e::client::watch_for;
use tandem_e2e::usage::{cpu_seconds, written_bytes};

use super::cgroup::Cgroup;
use super::check::samples_are_whole;
use super::figures::{self, Figure};
use super::load::{Load, LoadReport};
use super::peak::PeakMemory;
use super::request::{KEY_BYTES, Operation, Order, Requests, Values};
use super::server::{Kind, Server};
use super::settings::{DiskSettings, Settings};
use super::table::{Better, Table, percentile};

/// Reads per second of a default cloud volume.
const CLOUD_IOPS: u32 = 3000;
/// Number of new keys that are written just before the kill.
const LAST_KEYS: u64 = 10_000;
/// How long compactions and replicas may take.
const SETTLE_TIMEOUT: Duration = Duration::from_mins(30);

/// Measures both servers. Rows that Kvrocks lacks show Tandem alone.
pub fn run(settings: &Settings, disk: &DiskSettings, table: &mut Table) -> Result<()> {
    let measure = |kind| Run::start(settings, disk, kind)?.measure();
    let baseline = disk.kvrocks.as_ref().map(|_| measure(Kind::Kvrocks));
    let baseline = baseline.transpose()?.unwrap_or_default();
    figures::compare(&baseline, measure(Kind::Tandem)?, table);
    Ok(())
}

/// Waits until a server has stopped writing. Returns the bytes that it has written since its start.
pub(super) fn settle(server: &Server) -> Result<u64> {
    let mut last = (0, Instant::now());
    watch_for("the end of the compactions", SETTLE_TIMEOUT, || {
        let bytes = written_bytes(server.id())?;
        if bytes > last.0 + (1 << 20) {
            last = (bytes, Instant::now());
        }
        Ok((last.1.elapsed() > Duration::from_secs(2)).then_some(bytes))
    })
}

/// The measurements of one server.
struct Run<'s> {
    settings: &'s Settings,
    disk: &'s DiskSettings,
    // Declared before the group, which can be removed only when it is empty.
    server: Server,
    group: Cgroup,
    figures: Vec<Figure>,
}

impl<'s> Run<'s> {
    fn start(settings: &'s Settings, disk: &'s DiskSettings, kind: Kind) -> Result<Self> {
        let group = Cgroup::new(disk.memory_mib << 20)?;
        Ok(Self {
            server: Server::start_in(settings, kind, &group, &[])?,
            settings,
            disk,
            group,
            figures: Vec::new(),
        })
    }

    fn measure(mut self) -> Result<Vec<Figure>> {
        let (keys, value_bytes) = (self.settings.key_count(), self.disk.value_bytes);
        let requests = |operation| Requests::new(operation, value_bytes);
        let (get, set) = (requests(Operation::Get), requests(Operation::Set));
        let uniform = || Order::random(keys, fastrand::u64(..));
        let peak = PeakMemory::watch(self.server.id())?;
        self.rate("load", &set, Order::each(keys))?;
        let loaded = keys * (KEY_BYTES + value_bytes) as u64;
        let written = settle(&self.server)? as f64 / loaded as f64;
        self.cost("bytes written per byte loaded", written);
        for iops in [None, Some(CLOUD_IOPS)] {
            let limit = iops.map_or_else(String::new, |iops| format!(" at {iops} IOPS"));
            self.group.limit_reads(self.server.directory(), iops)?;
            self.rate(&format!("GET{limit}"), &get, uniform())?;
            self.cached_latency(&limit, &get, uniform())?;
            self.rate(&format!("SET{limit}"), &set, uniform())?;
            self.group.limit_reads(self.server.directory(), None)?;
            settle(&self.server)?;
        }
        let mix = requests(Operation::Get).mixed_with(10, requests(Operation::Set));
        self.rate("Zipf mix with 10 % SET", &mix, Order::Zipf { below: keys })?;
        self.cost("peak resident memory, MB", peak.bytes()? as f64 / 1e6);
        if self.settings.wants_row("restart") {
            self.restart(&set, uniform())?;
        }
        if self.settings.wants_row("replica") && self.server.kind() == Kind::Tandem {
            self.replica(&set, uniform())?;
        }
        if self.settings.wants_row("hash") {
            let (fields, hset) = (keys / 4, requests(Operation::HsetOne));
            let hget = Requests::parse("HGET one-big-hash fld:############");
            self.rate("load of one hash", &hset, Order::each(fields))?;
            settle(&self.server)?;
            self.rate("HGET", &hget, Order::random(fields, 1))?;
            self.rate("HSET", &hset, Order::random(fields, 2))?;
        }
        Ok(self.figures)
    }

    fn note(&mut self, name: String, better: Better, value: f64, cpu_us: Option<f64>) {
        if self.settings.verbose {
            eprintln!("{}: {name}: {value:.2} {cpu_us:.1?}", self.server.name());
        }
        self.figures.push(Figure {
            name,
            better,
            value,
            cpu_us,
        });
    }

    fn cost(&mut self, name: &str, value: f64) {
        self.note(name.to_owned(), Better::Lower, value, None);
    }

    /// Sends all requests of a finite order in pipelines, and those of an endless one for a while without.
    fn send(&self, requests: &Requests, order: Order) -> Result<LoadReport> {
        let is_finite = matches!(order, Order::Each { .. });
        let load = Load {
            pipeline: if is_finite { 16 } else { 1 },
            time_max: (!is_finite).then(|| Duration::from_secs(self.disk.seconds)),
            ..Load::new(self.server.address(), requests, order)
        };
        self.server.serve(load)
    }

    fn rate(&mut self, name: &str, requests: &Requests, order: Order) -> Result<()> {
        let before = cpu_seconds(self.server.id())?;
        let report = self.send(requests, order)?;
        let cpu_us = (cpu_seconds(self.server.id())? - before) * 1e6 / report.requests as f64;
        let name = format!("{name}, /s");
        self.note(name, Better::Higher, report.rate(), Some(cpu_us));
        Ok(())
    }

    /// Measures the latency of one key while other clients read from the disk.
    fn cached_latency(&mut self, limit: &str, get: &Requests, order: Order) -> Result<()> {
        let cached = Load {
            connections: 8,
            rate: Some(200.0),
            ..Load::new(self.server.address(), get, Order::random(1, 1))
        };
        let (_, mut report) = cached.run_during(|| self.send(get, order))?;
        for (share, name) in [(0.5, "p50"), (0.99, "p99")] {
            let ms = percentile(&mut report.latencies_us, share) / 1e3;
            self.cost(&format!("GET of a cached key{limit}, {name}, ms"), ms);
        }
        Ok(())
    }

    /// Kills the server directly after writes, and checks that it has the last ones.
    fn restart(&mut self, set: &Requests, order: Order) -> Result<()> {
        let next = self.settings.key_count();
        let end = next + LAST_KEYS;
        self.send(set, order)?;
        self.send(set, Order::Each { next, end })?;
        self.server.kill();
        let begun = Instant::now();
        self.server.start_again()?;
        self.server.wait_until_it_answers()?;
        self.cost("restart after kill -9, s", begun.elapsed().as_secs_f64());
        self.send(&Requests::new(Operation::Get, 0), Order::Each { next, end })?;
        let values = Values::new(self.disk.value_bytes);
        samples_are_whole(&mut self.server.client()?, end, &values)
    }

    /// Measures how far a replica with as little memory falls behind.
    fn replica(&mut self, set: &Requests, order: Order) -> Result<()> {
        let group = Cgroup::new(self.disk.memory_mib << 20)?;
        let source = format!("--replicaof=127.0.0.1 {}", self.server.port());
        let _replica = Server::start_in(self.settings, Kind::Tandem, &group, &[&source])?;
        self.server.wait_for_replicas(1, SETTLE_TIMEOUT)?;
        self.rate("SET with a replica on the same core", set, order)?;
        let begun = Instant::now();
        self.server.wait_for_replicas(1, SETTLE_TIMEOUT)?;
        let ms = begun.elapsed().as_secs_f64() * 1e3;
        self.cost("lag of the replica after that, ms", ms);
        Ok(())
    }
}

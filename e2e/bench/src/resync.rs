//! Section 4: full resyncs while both sides are written to: of an empty replica, and into the other
//! master of a pair.
//!
//! ```text
//! replica   5 k SET/s ─▶ source ══ state ══▶ target                 (each of Redis and Tandem)
//! pair      5 k SET/s ─▶ source ══ state ══▶ target ◀─ 5 k SET/s     (Redis has nothing like it)
//! ```

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::check::{key_count, load_keys, samples_are_whole};
use super::load::{Load, LoadReport};
use super::peak::PeakMemory;
use super::request::{KEY_BYTES, Operation, Order, Requests, Values};
use super::server::{KINDS, Kind, Server};
use super::settings::Settings;
use super::table::{Better, Table, percentile};
use tandem_e2e::client::{Client, watch_for};
use tandem_e2e::story::Instance;

/// Writes per second to each writable side.
const LOAD_RATE: f64 = 5_000.0;
/// How long one resync may take.
const RESYNC_TIMEOUT: Duration = Duration::from_mins(10);
/// How long a running resync may continue beyond the program's time limit.
const RESYNC_GRACE: Duration = Duration::from_secs(20);
/// Resyncs of up to this many bytes are repeated, to report a median.
const REPEATED_BYTES_MAX: u64 = 200_000_000;
const MB: f64 = 1e6;
/// The reported latency percentiles, with their names.
const SHARES: [(f64, &str); 4] = [(0.5, "p50"), (0.99, "p99"), (0.999, "p99.9"), (1.0, "max")];

/// The data to transfer, and the name of its rows.
struct Case<'s> {
    settings: &'s Settings,
    count: u64,
    value_bytes: usize,
}

/// Measures all value sizes.
pub fn run(settings: &Settings, table: &mut Table) {
    let is_small = settings.resync_bytes <= REPEATED_BYTES_MAX;
    let rounds = if is_small { settings.rounds } else { 1 };
    for &value_bytes in &settings.resync_value {
        let case = Case {
            settings,
            count: (settings.resync_bytes / value_bytes.max(1) as u64).max(1),
            value_bytes,
        };
        case.replica(rounds, table);
        case.pair(rounds, table);
    }
}

impl Case<'_> {
    fn replica(&self, rounds: usize, table: &mut Table) {
        let measured: Vec<_> = (0..rounds)
            .map(|_| KINDS.map(|kind| self.measure_replica(kind)))
            .collect();
        let name = format!("full resync of {} x {} B", self.count, self.value_bytes);
        let load = format!("under {} k SET/s", LOAD_RATE / 1000.0);
        table.add_figure(
            Better::Higher,
            &format!("{name} {load}, MB/s"),
            0,
            &measured,
        );
        let mut rows = delay_rows(&name, "source");
        rows.push(format!("{name}: peak memory of the source, MB"));
        rows.push(format!("{name}: peak memory of the target, MB"));
        for (index, row) in (1..).zip(&rows) {
            table.add_figure(Better::Lower, row, index, &measured);
        }
    }

    fn pair(&self, rounds: usize, table: &mut Table) {
        let measured: Vec<_> = (0..rounds).map(|_| self.measure_pair()).collect();
        let name = format!("merge of {} x {} B", self.count, self.value_bytes);
        let mut rows = vec![format!("{name} into a written master, MB/s")];
        rows.extend(delay_rows(&name, "source"));
        rows.extend(delay_rows(&name, "target"));
        table.add_own(&rows, &measured);
    }

    /// Returns MB/s, latencies in ms, and the peak memory of both servers in MB.
    fn measure_replica(&self, kind: Kind) -> Result<Vec<f64>> {
        self.settings.ensure_time()?;
        let source = Server::start(self.settings, kind, &[])?;
        let target = Server::start(self.settings, kind, &[])?;
        load_keys(&source, self.count, self.value_bytes)?;
        let mut peaks = [
            PeakMemory::watch(source.id())?,
            PeakMemory::watch(target.id())?,
        ];
        let time_max = self.time_max();
        let (elapsed, report) = self.under_load(&source, || {
            become_replica(&source, &target, self.count, &mut peaks, time_max)
        })?;
        self.check(&target)?;
        let mut figures = vec![self.rate(elapsed)];
        figures.extend(self.delays(report, "source"));
        for peak in &mut peaks {
            figures.push(peak.bytes()? as f64 / MB);
        }
        Ok(figures)
    }

    /// Returns MB/s, and the latencies at the source and at the target in ms.
    fn measure_pair(&self) -> Result<Vec<f64>> {
        self.settings.ensure_time()?;
        let start = |id: &str| Server::start(self.settings, Kind::Tandem, &["--server-id", id]);
        let (source, target) = (start("1")?, start("2")?);
        load_keys(&source, self.count, self.value_bytes)?;
        let time_max = self.time_max();
        let merge = || become_peers(&source, &target, time_max);
        let ((elapsed, at_target), at_source) =
            self.under_load(&source, || self.under_load(&target, merge))?;
        self.check(&target)?;
        let mut figures = vec![self.rate(elapsed)];
        figures.extend(self.delays(at_source, "source"));
        figures.extend(self.delays(at_target, "target"));
        Ok(figures)
    }

    /// Writes to a server while `act` runs.
    fn under_load<T>(
        &self,
        server: &Server,
        act: impl FnOnce() -> Result<T>,
    ) -> Result<(T, LoadReport)> {
        let requests = Requests::new(Operation::Set, self.value_bytes);
        let order = Order::random(self.count, u64::from(server.port()));
        let load = Load {
            rate: Some(LOAD_RATE),
            ..Load::new(server.address(), &requests, order)
        };
        load.run_during(act)
    }

    fn delays(&self, report: LoadReport, side: &str) -> [f64; 4] {
        if self.settings.verbose {
            let worst = report.worst_us.iter().map(|us| (us / 1000).to_string());
            let worst: Vec<String> = worst.collect();
            eprintln!(
                "{side}: longest delay of each second, ms: {}",
                worst.join(" ")
            );
        }
        let mut latencies_us = report.latencies_us;
        SHARES.map(|(share, _)| percentile(&mut latencies_us, share) / 1000.0)
    }

    fn rate(&self, elapsed: Duration) -> f64 {
        let bytes = self.count as f64 * (KEY_BYTES + self.value_bytes) as f64;
        bytes / MB / elapsed.as_secs_f64()
    }

    fn time_max(&self) -> Duration {
        RESYNC_TIMEOUT.min(self.settings.time_left() + RESYNC_GRACE)
    }

    fn check(&self, target: &Server) -> Result<()> {
        let values = Values::new(self.value_bytes);
        samples_are_whole(&mut target.client()?, self.count, &values)
    }
}

fn delay_rows(name: &str, side: &str) -> Vec<String> {
    SHARES
        .iter()
        .map(|(_, share)| format!("{name}: {share} of the writes to the {side} meanwhile, ms"))
        .collect()
}

/// Makes `target` a replica of `source`, and returns the time until it has all data and is streaming.
fn become_replica(
    source: &Server,
    target: &Server,
    count: u64,
    peaks: &mut [PeakMemory; 2],
    time_max: Duration,
) -> Result<Duration> {
    let mut client = target.client()?;
    let port = source.port().to_string();
    let start = Instant::now();
    client
        .ask(["REPLICAOF", "127.0.0.1", &port])
        .context("REPLICAOF")?;
    watch_for("the end of the full resync", time_max, || {
        for peak in &mut *peaks {
            peak.look();
        }
        Ok((follows(&mut client)? && key_count(&mut client)? >= count).then_some(()))
    })?;
    Ok(start.elapsed())
}

/// Makes the servers peers, requests a merge of the source's state, and returns the time until the merge is complete.
fn become_peers(source: &Server, target: &Server, time_max: Duration) -> Result<Duration> {
    for (own, peer, peer_id) in [(source, target, "2"), (target, source, "1")] {
        let port = peer.port().to_string();
        own.client()?
            .ask([
                "CONFIG",
                "SET",
                "double-master-ip",
                "127.0.0.1",
                "double-master-port",
                &port,
                "double-master-server-id",
                peer_id,
            ])
            .context("CONFIG SET")?;
    }
    let start = Instant::now();
    let port = source.port().to_string();
    target
        .client()?
        .ask(["SLAVEOF", "127.0.0.1", &port])
        .context("SLAVEOF")?;
    let target = Instance::at(target.port());
    watch_for("the end of the merge", time_max, || {
        Ok((target.resyncs()?.0 > 0).then_some(()))
    })?;
    Ok(start.elapsed())
}

fn follows(client: &mut Client) -> Result<bool> {
    Ok(client.info("master_link_status")?.as_deref() == Some("up")
        && client
            .info("master_sync_in_progress")?
            .is_none_or(|value| value == "0"))
}

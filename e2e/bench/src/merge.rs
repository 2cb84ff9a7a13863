//! A pair of quorum groups that returns after its logs are gone, while clients write on both sides.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use tandem_e2e::story::Instance;
use tandem_e2e::usage::read_bytes;

use super::figures::{Figure, compare};
use super::load::{Load, LoadReport};
use super::pair::{Cost, Pair, Shape};
use super::request::{Order, Requests};
use super::server::Server;
use super::settings::{MergeSettings, Settings};
use super::table::{Better, Table};

/// Number of keys that the clients overwrite.
const WRITTEN_KEYS: u64 = 10_000;
/// Duration of the load whose waits are the baseline.
const BASELINE_TIME: Duration = Duration::from_secs(3);
/// Time for which the load continues after the primaries have merged, while their replicas switch.
const AFTERMATH: Duration = Duration::from_secs(1);
/// Interval between two looks at the data directories.
const DISK_INTERVAL: Duration = Duration::from_millis(100);

const WAIT: &str = "longest wait of a client, ms";
const DISK: &str = "largest data directory, MB";

/// Measures one merge, and checks that all six instances end with the same state.
pub fn run(settings: &Settings, options: &MergeSettings, table: &mut Table) -> Result<()> {
    let pair = Pair::start(settings, Shape::Quorum, options.value_bytes, Duration::ZERO)?;
    pair.fill()?;
    let changes = pair.diverge()?;
    let resyncs_before = replica_resyncs(&pair)?;
    let disk_before = largest_directory(&pair)?;
    let rest = || {
        std::thread::sleep(BASELINE_TIME);
        Ok(())
    };
    let ((), wait_before) = under_load(&pair, options.rate, rest)?;
    let (merged, wait) = under_load(&pair, options.rate, || merge(&pair))?;
    pair.check_merged(&changes)?;
    ensure!(
        replica_resyncs(&pair)? == resyncs_before,
        "a replica has needed a full resync"
    );

    let figure = |measure: &str, value: f64| Figure {
        name: format!(
            "{} x {} B, {measure}",
            settings.key_count(),
            options.value_bytes
        ),
        better: Better::Lower,
        value,
        cpu_us: None,
    };
    let megabytes = |measure: &str, bytes: u64| figure(measure, bytes as f64 / 1e6);
    let before = [
        megabytes(DISK, disk_before),
        figure(WAIT, wait_before.as_secs_f64() * 1e3),
    ];
    let during = vec![
        figure("s", merged.cost.elapsed.as_secs_f64()),
        megabytes("MB sent between the sites", merged.cost.bytes),
        megabytes("MB read by a primary", merged.read_bytes),
        megabytes(DISK, merged.disk_bytes),
        figure(WAIT, wait.as_secs_f64() * 1e3),
    ];
    compare(&before, during, table);
    Ok(())
}

/// The measurements of a merge.
struct Merged {
    cost: Cost,
    /// The most that one primary has read.
    read_bytes: u64,
    /// The highest size of any data directory.
    disk_bytes: u64,
}

fn merge(pair: &Pair<'_>) -> Result<Merged> {
    let read = || -> Result<[u64; 2]> {
        let [one, other] = pair.masters();
        Ok([read_bytes(one.id())?, read_bytes(other.id())?])
    };
    let before = read()?;
    let mut disk_bytes = 0;
    let cost = std::thread::scope(|scope| {
        let healing = scope.spawn(|| pair.heal());
        while !healing.is_finished() {
            // The walk fails if a tree is removed meanwhile.
            disk_bytes = disk_bytes.max(largest_directory(pair).unwrap_or(0));
            std::thread::sleep(DISK_INTERVAL);
        }
        healing.join().map_err(|_| anyhow!("the merge panicked"))?
    })?;
    let after = read()?;
    std::thread::sleep(AFTERMATH);
    Ok(Merged {
        cost,
        read_bytes: (after[0] - before[0]).max(after[1] - before[1]),
        disk_bytes,
    })
}

/// Runs `act` while both masters take `rate` writes per second. Also returns the longest wait for a reply.
fn under_load<T>(
    pair: &Pair<'_>,
    rate: u32,
    act: impl FnOnce() -> Result<T>,
) -> Result<(T, Duration)> {
    let requests = Requests::parse(&format!("SET live:###### {}", "?".repeat(100)));
    let load = |master: &Server, seed: u64| Load {
        rate: Some(f64::from(rate)),
        ..Load::new(
            master.address(),
            &requests,
            Order::random(WRITTEN_KEYS, seed),
        )
    };
    let [one, other] = pair.masters();
    let ((done, second), first) = load(one, 1).run_during(|| load(other, 2).run_during(act))?;
    let longest = |report: &LoadReport| report.worst_us.iter().copied().max().unwrap_or(0);
    let wait_us = longest(&first).max(longest(&second));
    Ok((done, Duration::from_micros(wait_us.into())))
}

fn largest_directory(pair: &Pair<'_>) -> Result<u64> {
    let mut all = pair.masters().iter().chain(pair.replicas());
    all.try_fold(0, |most, server| Ok(server.data_bytes()?.max(most)))
}

fn replica_resyncs(pair: &Pair<'_>) -> Result<u64> {
    let of = |replica: &Server| -> Result<u64> {
        let links = Instance::at(replica.port()).status()?.links;
        Ok(links.iter().map(|link| link.full_resyncs).sum())
    };
    pair.replicas().iter().map(of).sum()
}

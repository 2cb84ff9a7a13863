//! Traffic and time for a pair that returns after its logs are gone. Kvrocks then copies everything, as it does for a
//! new replica, so its one full sync is the baseline of both the first copy and the return.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::Proxy;
use tandem_e2e::story::ports::LINK_OFFSET;

use super::check::{load_incompressible, samples_are_whole};
use super::figures::{Figure, compare};
use super::pair::{Cost, Pair, Shape};
use super::server::{Kind, Server};
use super::settings::{RejoinSettings, Settings};
use super::table::{Better, Table};

/// Options with which Kvrocks keeps no log of flushed writes.
const NO_LOG: [&str; 4] = [
    "--rocksdb.wal_ttl_seconds",
    "0",
    "--rocksdb.wal_size_limit_mb",
    "0",
];

/// Measures Kvrocks and then Tandem, so that only two copies of the data exist at a time.
pub fn run(settings: &Settings, options: &RejoinSettings, table: &mut Table) -> Result<()> {
    let baseline = if options.kvrocks.is_some() {
        Some(sync_kvrocks(settings, options.value_bytes)?)
    } else {
        None
    };
    let mut add = |what: &str, cost: Cost| {
        let name = format!(
            "{} x {} B, {what}",
            settings.key_count(),
            options.value_bytes
        );
        let theirs = baseline.map_or_default(|it| figures(&name, it));
        compare(&theirs, figures(&name, cost), table);
    };
    let pair = Pair::start(settings, Shape::Single, options.value_bytes, Duration::ZERO)?;
    add("first copy", pair.fill()?);
    add("return with 0.1 % changed", pair.diverge_and_rejoin()?);
    Ok(())
}

fn figures(name: &str, cost: Cost) -> Vec<Figure> {
    let figure = |unit: &str, value: f64| Figure {
        name: format!("{name}, {unit}"),
        better: Better::Lower,
        value,
        cpu_us: None,
    };
    vec![
        figure("MB sent", cost.bytes as f64 / 1e6),
        figure("s", cost.elapsed.as_secs_f64()),
    ]
}

fn sync_kvrocks(settings: &Settings, value_bytes: usize) -> Result<Cost> {
    let source = Server::start(settings, Kind::Kvrocks, &NO_LOG)?;
    let replica = Server::start(settings, Kind::Kvrocks, &NO_LOG)?;
    let values = load_incompressible(&source, settings.key_count(), value_bytes)?;
    source.patient_client()?.ask(["FLUSHMEMTABLE"])?;
    source.client()?.ask(["SET", "last", "1"])?;
    let proxy = Proxy::to_port(source.port())?;
    let port = (proxy.port() + LINK_OFFSET).to_string();
    let begun = Instant::now();
    replica.client()?.ask(["SLAVEOF", "127.0.0.1", &port])?;
    wait_for("the full sync of Kvrocks", settings.time_left(), || {
        let found = replica.client()?.ask(["EXISTS", "last"])?;
        Ok((found.as_integer() == Some(1)).then_some(()))
    })?;
    let cost = Cost {
        bytes: proxy.bytes(),
        elapsed: begun.elapsed(),
    };
    ensure!(
        source.info_number("sync_full")? > 0,
        "Kvrocks has sent its log instead of its files"
    );
    samples_are_whole(&mut replica.client()?, settings.key_count(), &values)?;
    Ok(cost)
}

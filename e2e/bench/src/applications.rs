//! Throughput and CPU time of the operations of applications.

use anyhow::Result;
use tandem_e2e::usage::cpu_seconds;

use super::request::Order;
use super::server::{Kind, Server};
use super::settings::Settings;
use super::table::{Better, Row, Table};
use super::work::{APPLICATIONS, Work};

/// Number of random keys.
pub const KEYS: u64 = 100_000;

/// Measures each operation on fresh servers.
pub fn run(settings: &Settings, table: &mut Table) {
    for (name, work) in APPLICATIONS
        .into_iter()
        .filter(|(name, _)| settings.wants_row(name))
    {
        match measure(settings, name, work) {
            Ok(row) => table.add(&row),
            Err(error) => table.add_not_available(name, &error),
        }
    }
}

fn measure(settings: &Settings, name: &str, work: Work) -> Result<Row> {
    settings.ensure_time()?;
    let mut servers = vec![Server::start(settings, Kind::Tandem, &[])?];
    for settings in settings.of_each_baseline() {
        servers.push(Server::start(&settings, Kind::Redis, &[])?);
    }
    let count = work.scaled(settings.operations());
    let mut row = Row::new(format!("{name}, /s"), Better::Higher);
    for round in 0..settings.rounds as u64 {
        let (mut rates, mut costs) = (Vec::new(), Vec::new());
        for server in &servers {
            let before = cpu_seconds(server.id())?;
            rates.push(work.run(settings, server, Order::random(KEYS, round), count)?);
            costs.push((cpu_seconds(server.id())? - before) * 1e6 / count as f64);
        }
        row.pairs
            .push((rates[1..].iter().copied().fold(0.0, f64::max), rates[0]));
        row.cpu_us.push((
            costs[1..].iter().copied().fold(f64::MAX, f64::min),
            costs[0],
        ));
    }
    Ok(row)
}

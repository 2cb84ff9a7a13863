//! Ten million rounds of LPUSH and RPOP on a queue, during which time, memory and disk usage should stay constant.

use anyhow::Result;
use tandem_e2e::usage::resident_bytes;

use super::check::load_each;
use super::commands::LPUSH;
use super::request::Requests;
use super::server::{KINDS, Kind, Server};
use super::settings::Settings;
use super::table::{Better, Table};

/// Elements that wait in the queue.
const BACKLOG: u64 = 10_000;
const STRETCHES: u64 = 5;
/// Rounds per stretch.
const ROUNDS: u64 = 2_000_000;

/// Measures each stretch.
pub fn run(settings: &Settings, table: &mut Table) {
    let rows = (1..=STRETCHES).flat_map(|stretch| {
        let millions = stretch * ROUNDS / 1_000_000;
        ["us per round", "resident MB", "MB on disk"]
            .map(|unit| format!("queue, up to {millions} M rounds, {unit}"))
    });
    let measured = KINDS.map(|kind| measure(settings, kind));
    table.add_measured(Better::Lower, &rows.collect::<Vec<_>>(), &[measured]);
}

fn measure(settings: &Settings, kind: Kind) -> Result<Vec<f64>> {
    // Both keep about 64 MB of log. Only a checkpoint lets Tandem purge its log, and without a size limit
    // this run can end before the first one.
    let bound = match kind {
        Kind::Redis => "--auto-aof-rewrite-percentage 100",
        _ => "--binlog-file-size 16mb --expire-logs-nums 4 --binlog-size-max 64mb",
    };
    let server = Server::start(settings, kind, &bound.split(' ').collect::<Vec<_>>())?;
    load_each(&server, &Requests::parse(LPUSH), 0..BACKLOG)?;
    let round = Requests::parse(&format!("{LPUSH}; RPOP k"));
    let mut figures = Vec::new();
    for _ in 0..STRETCHES {
        settings.ensure_time()?;
        let rate = load_each(&server, &round, 0..ROUNDS)?;
        figures.push(round.commands as f64 * 1e6 / rate);
        figures.push(resident_bytes(server.id())? as f64 / 1e6);
        figures.push(server.data_bytes()? as f64 / 1e6);
    }
    Ok(figures)
}

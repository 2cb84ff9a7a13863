//! Section 5: the time from a restart after kill -9 until the data is readable.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::check::{key_count, load_keys, load_range, samples_are_whole};
use super::request::{Operation, Values};
use super::server::{KINDS, Kind, Server};
use super::settings::Settings;
use super::table::{Better, Table};
use tandem_e2e::client::watch_for;

/// Bytes of the values.
const VALUE_BYTES: usize = 100;
/// Timeout for the data to become readable.
const READABLE_TIMEOUT: Duration = Duration::from_mins(5);

/// Measures several kills on one data set. Every key is rewritten before each kill.
pub fn run(settings: &Settings, table: &mut Table) {
    let count = settings.key_count();
    let mut servers = KINDS.map(|kind| start(settings, kind));
    let mut rounds = Vec::new();
    for _ in 0..settings.rounds {
        rounds.push(servers.each_mut().map(|server| match server {
            Ok(server) => settings.ensure_time().and_then(|()| measure(server, count)),
            Err(error) => Err(anyhow::anyhow!("{error:#}")),
        }));
    }
    let name = format!("restart after kill -9 with {count} x {VALUE_BYTES} B");
    let times = [
        format!("{name}: ms until PONG"),
        format!("{name}: ms until all keys are readable"),
    ];
    table.add_measured(Better::Lower, &times, &rounds);
    let reads = format!("{name}: reading every key once then, pipeline 16, /s");
    table.add_figure(Better::Higher, &reads, times.len(), &rounds);
}

fn start(settings: &Settings, kind: Kind) -> Result<Server> {
    // Redis keeps its default, and rewrites the append-only file when that has doubled.
    let more: &[&str] = match kind {
        Kind::Redis => &["--auto-aof-rewrite-percentage", "100"],
        _ => &[],
    };
    Server::start(settings, kind, more)
}

/// Returns the milliseconds until PONG and until all data is readable, and the GETs per second over all keys.
fn measure(server: &mut Server, count: u64) -> Result<Vec<f64>> {
    load_keys(server, count, VALUE_BYTES)?;
    let values = Values::new(VALUE_BYTES);
    if server.kind() == Kind::Redis {
        // During an fsync, Redis acknowledges writes that it has only in memory. The kill would lose them.
        let mut client = server.client()?;
        watch_for("Redis has written its log", READABLE_TIMEOUT, || {
            Ok(client
                .info("aof_buffer_length")?
                .filter(|bytes| bytes == "0"))
        })?;
    }
    server.kill();
    let start = Instant::now();
    server.start_again()?;
    server.wait_until_it_answers()?;
    let answered = start.elapsed();
    let mut client = server.client()?;
    watch_for("all keys readable again", READABLE_TIMEOUT, || {
        Ok((key_count(&mut client)? >= count).then_some(()))
    })?;
    samples_are_whole(&mut client, count, &values)?;
    let readable = start.elapsed();
    let reads = load_range(server, Operation::Get, 0..count, 0).context("after the restart")?;
    let ms = |time: Duration| time.as_secs_f64() * 1000.0;
    Ok(vec![ms(answered), ms(readable), reads])
}

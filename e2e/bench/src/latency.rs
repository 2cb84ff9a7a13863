//! Latency of single commands on a collection of a million elements: one client, from the request to
//! the end of the reply.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::commands::{HSET, LPUSH, SADD, XADD, ZADD};
use super::peak::PeakMemory;
use super::request::Requests;
use super::scan::ReplyScanner;
use super::server::{KINDS, Kind, Server};
use super::settings::Settings;
use super::table::{Better, Table, median};

const ELEMENTS: u64 = 1_000_000;
/// Commands per batch while the collection grows.
const BATCH: u64 = 100;
/// Number of times that a command is measured.
const REPEATS: u64 = 200;
/// Name of the rows with a memory budget.
const BUDGET: &str = "maxmemory 64mb, hash of 1 M";
/// Time between commands during a checkpoint. Without it, client, checkpoint and disk can exhaust the processor quota of
/// a virtual machine, whose pauses would be measured instead.
const PAUSE: Duration = Duration::from_millis(1);

/// The commands on one type.
struct Case {
    name: &'static str,
    fill: &'static str,
    repeated: &'static [&'static str],
    /// Commands on the whole collection.
    once: &'static [&'static str],
}

const CASES: &[Case] = &[
    Case {
        name: "hash",
        fill: HSET,
        repeated: &[
            "HGET k f#########",
            HSET,
            "HMGET k f######### f000~~~~~~",
            "HDEL k f#########",
            "HSCAN k 1~~~~~~~~~~~~~~~ COUNT 10",
            "HRANDFIELD k 5",
            "WATCH k; MULTI; HLEN k; EXEC",
        ],
        once: &["HGETALL k", "RENAME k l", "COPY l m", "DEL l"],
    },
    Case {
        name: "set",
        fill: SADD,
        repeated: &["SISMEMBER k m#########", "SRANDMEMBER k 5", "SPOP k"],
        once: &["SMEMBERS k", "DEL k"],
    },
    Case {
        name: "zset",
        fill: ZADD,
        repeated: &[
            ZADD,
            "ZRANK k m#########",
            "ZRANGE k 5####0 5####9",
            "ZCOUNT k 0 1~~~~~~",
            "ZPOPMIN k",
        ],
        once: &["DEL k"],
    },
    Case {
        name: "list",
        fill: LPUSH,
        repeated: &[
            "LINDEX k 5#####",
            "LSET k 5##### v",
            "LMOVE k k LEFT RIGHT",
            "LTRIM k 10 -1",
        ],
        once: &["DEL k"],
    },
    Case {
        name: "stream",
        fill: XADD,
        repeated: &["XREVRANGE k + - COUNT 10", "XADD k MAXLEN 1000000 * f v"],
        once: &["DEL k"],
    },
];

/// Measures each type in fresh servers.
pub fn run(settings: &Settings, table: &mut Table) {
    for case in CASES.iter().filter(|case| settings.wants_row(case.name)) {
        let name = |line: &str| {
            let command = line.split(' ').next().unwrap_or_default();
            format!("{} of 1 M, {command}", case.name)
        };
        let growing = format!("{} x {BATCH} while it grows", name(case.fill));
        let repeated = [growing]
            .into_iter()
            .chain(case.repeated.iter().copied().map(name));
        let rows: Vec<String> = repeated
            .flat_map(|name| [format!("{name}, median ms"), format!("{name}, worst ms")])
            .chain(case.once.iter().map(|line| format!("{}, ms", name(line))))
            .collect();
        let measured = KINDS.map(|kind| measure(settings, kind, case));
        table.add_measured(Better::Lower, &rows, &[measured]);
    }
    if settings.wants_row(BUDGET) {
        let rows = ["HSET during BGSAVE, worst ms", "peak resident MiB"];
        let round = |_| KINDS.map(|kind| measure_checkpoint(settings, kind));
        let rounds: Vec<_> = (0..settings.rounds).map(round).collect();
        table.add_measured(
            Better::Lower,
            &rows.map(|row| format!("{BUDGET}, {row}")),
            &rounds,
        );
    }
}

/// Measures writes to a hash during a checkpoint. Redis runs without a memory limit, because it would reject the
/// writes.
fn measure_checkpoint(settings: &Settings, kind: Kind) -> Result<Vec<f64>> {
    settings.ensure_time()?;
    let more: &[&str] = match kind {
        Kind::Tandem => &["--maxmemory", "64mb"],
        _ => &[],
    };
    let server = Server::start(settings, kind, more)?;
    let (stream, mut control) = (&mut connect(&server)?, server.client()?);
    let mut peak = PeakMemory::watch(server.id())?;
    time(stream, HSET, ELEMENTS / BATCH, BATCH, Duration::ZERO)?;
    control.ask(["BGSAVE"])?;
    let mut worst_ms: f64 = 0.0;
    loop {
        peak.look();
        worst_ms = worst_ms.max(time(stream, "HSET k f000~~~~~~ changed", 50, 1, PAUSE)?[1]);
        if control.info("rdb_bgsave_in_progress")?.as_deref() != Some("1") {
            return Ok(vec![worst_ms, peak.bytes()? as f64 / f64::from(1 << 20)]);
        }
        settings.ensure_time()?;
    }
}

pub(crate) fn connect(server: &Server) -> Result<TcpStream> {
    let stream = TcpStream::connect(server.address())?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(Duration::from_mins(1)))?;
    Ok(stream)
}

fn measure(settings: &Settings, kind: Kind, case: &Case) -> Result<Vec<f64>> {
    settings.ensure_time()?;
    let server = Server::start(settings, kind, &[])?;
    let stream = &mut connect(&server)?;
    // The first write creates the files of the database, which takes several syncs.
    time(stream, "SET first write", 1, 1, Duration::ZERO)?;
    let mut figures = time(stream, case.fill, ELEMENTS / BATCH, BATCH, Duration::ZERO)?.to_vec();
    for line in case.repeated {
        figures.extend(time(stream, line, REPEATS, 1, Duration::ZERO)?);
    }
    for line in case.once {
        figures.push(time(stream, line, 1, 1, Duration::ZERO)?[0]);
    }
    Ok(figures)
}

/// Sends batches whose numbers are spread over all elements. Returns the median and the longest time of a batch in
/// milliseconds.
pub(crate) fn time(
    stream: &mut TcpStream,
    line: &str,
    batches: u64,
    size: u64,
    pause: Duration,
) -> Result<[f64; 2]> {
    let (requests, mut scanner) = (Requests::parse(line), ReplyScanner::default());
    let (mut times_ms, mut buffer) = (Vec::new(), vec![0; 64 << 10]);
    for first in (0..ELEMENTS).step_by((ELEMENTS / batches) as usize) {
        let mut batch = Vec::new();
        (first..first + size).for_each(|number| requests.append(number, &mut batch));
        let (start, mut replies) = (Instant::now(), 0);
        stream.write_all(&batch)?;
        while replies < size * requests.commands {
            let count = stream.read(&mut buffer)?;
            ensure!(count > 0, "the server closed the connection");
            replies += scanner.feed(&buffer[..count])?;
        }
        times_ms.push(start.elapsed().as_secs_f64() * 1e3);
        std::thread::sleep(pause);
    }
    let worst = times_ms.iter().copied().fold(0.0, f64::max);
    Ok([median(times_ms.into_iter()), worst])
}

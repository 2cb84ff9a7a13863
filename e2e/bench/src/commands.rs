//! Throughput of the commands of each family. Each case has fresh servers, and all get the same
//! number of requests, so their collections have the same size.

use anyhow::Result;
use tandem_e2e::usage::cpu_seconds;

use super::check::load_each;
use super::load::Load;
use super::request::{Order, Requests};
use super::server::{Kind, Server};
use super::settings::Settings;
use super::table::{Better, Row, Table};
use Access::{Add, Read, Take, Update};

/// How the measured command uses the elements that were loaded.
#[derive(Debug, Clone, Copy)]
enum Access {
    /// The command that loaded them is repeated on random ones.
    Update,
    /// The command that loaded them adds more.
    Add,
    /// This command reads random ones.
    Read(&'static str),
    /// This command removes one element.
    Take(&'static str),
}

/// Overwrites a short string.
pub const SET: &str = "SET key:############ ????????????????????";
const MSET: &str = "MSET a:######## ?????????? b:######## ?????????? c:######## ?????????? \
                    d:######## ??????????";
/// Adds ten elements to one of a thousand lists.
pub const RPUSH: &str = "RPUSH k:### ???? ???? ???? ???? ???? ???? ???? ???? ???? ????";
const SMALL_HSET: &str = "HSET hsh:0000000##### field~ ??????????";
const EVAL: &str = "EVAL return(redis.call('set',KEYS[1],ARGV[1])) 1 key:############ ??????????";
/// Adds an element to one hash.
pub const HSET: &str = "HSET k f######### ??????????";
/// Adds an element to one set.
pub const SADD: &str = "SADD k m#########";
/// Adds an element to one sorted set.
pub const ZADD: &str = "ZADD k 1~~~~~~ m#########";
/// Adds an element to one list.
pub const LPUSH: &str = "LPUSH k ????????????????????";
/// Adds an entry to one stream.
pub const XADD: &str = "XADD k * name ?????????? size 1~~";

/// Name, the command that loads the data, and what is measured.
const CASES: &[(&str, &str, Access)] = &[
    ("SET", SET, Update),
    ("GET", SET, Read("GET key:############")),
    ("MSET of 4", MSET, Update),
    ("INCR", "INCR cnt:############", Update),
    ("HSET, hashes of 10 fields", SMALL_HSET, Update),
    ("HSET, one hash", HSET, Update),
    ("HGET", HSET, Read("HGET k f#########")),
    ("LPUSH", LPUSH, Add),
    ("RPUSH of 10", RPUSH, Add),
    ("LPOP", LPUSH, Take("LPOP k")),
    ("LRANGE of 10", LPUSH, Read("LRANGE k 0 9")),
    ("SADD", SADD, Add),
    ("SPOP", SADD, Take("SPOP k")),
    ("SISMEMBER", SADD, Read("SISMEMBER k m#########")),
    ("ZADD", ZADD, Add),
    ("ZRANGE of 10", ZADD, Read("ZRANGE k 1####0 1####9")),
    ("ZPOPMIN", ZADD, Take("ZPOPMIN k")),
    ("XADD", XADD, Add),
    (
        "XREADGROUP",
        XADD,
        Take("XREADGROUP GROUP g c COUNT 1 STREAMS k >"),
    ),
    ("EVAL of one SET", EVAL, Update),
    ("PUBLISH, no subscriber", "PUBLISH channel ??????????", Add),
    ("PFADD", "PFADD k m#########", Add),
    ("SETBIT, bitmaps of 250 B", "SETBIT bit:#### 1~~~ 1", Update),
];

/// Minimum number of elements while a command is measured.
const ELEMENTS: u64 = 400_000;

/// Measures each case at each pipeline depth.
pub fn run(settings: &Settings, table: &mut Table) {
    for case in CASES.iter().filter(|case| settings.wants_row(case.0)) {
        if let Err(error) = measure(settings, *case, table) {
            table.add_not_available(case.0, &error);
        }
    }
}

/// Returns the number of requests per round.
fn round_size(settings: &Settings, pipeline: usize) -> u64 {
    pipeline.min(10) as u64 * if settings.quick { 20_000 } else { 100_000 }
}

fn measure(
    settings: &Settings,
    (name, fill, access): (&str, &str, Access),
    table: &mut Table,
) -> Result<()> {
    settings.ensure_time()?;
    let cell_size = |pipeline: &usize| settings.rounds as u64 * round_size(settings, *pipeline);
    let (command, mut next) = match access {
        Update | Add => (fill, ELEMENTS),
        Read(command) => (command, ELEMENTS),
        Take(command) => (
            command,
            ELEMENTS + settings.pipeline.iter().map(cell_size).sum::<u64>(),
        ),
    };
    let start = |settings: &Settings, kind| {
        let server = Server::start(settings, kind, &[])?;
        load_each(&server, &Requests::parse(fill), 0..next)?;
        if fill == XADD {
            server.client()?.ask(["XGROUP", "CREATE", "k", "g", "0"])?;
        }
        anyhow::Ok(server)
    };
    let mut servers = vec![start(settings, Kind::Tandem)?];
    for settings in settings.of_each_baseline() {
        servers.push(start(&settings, Kind::Redis)?);
    }
    let requests = Requests::parse(command);
    let cpu = || -> Result<Vec<f64>> { servers.iter().map(|one| cpu_seconds(one.id())).collect() };
    for &pipeline in &settings.pipeline {
        let count_max = round_size(settings, pipeline);
        let mut row = Row::new(format!("{name}, pipeline {pipeline}, /s"), Better::Higher);
        // CPU time is measured across all rounds, to include background work between them.
        let before = cpu()?;
        for _ in 0..settings.rounds {
            let order = match access {
                Update | Read(_) => Order::random(ELEMENTS, next),
                Add | Take(_) => Order::Each {
                    next,
                    end: u64::MAX,
                },
            };
            next += count_max;
            let rate = |server: &Server| {
                let load = Load {
                    pipeline,
                    count_max,
                    ..Load::new(server.address(), &requests, order.clone())
                };
                server.serve(load).map(|report| report.rate())
            };
            let rates = servers.iter().map(rate).collect::<Result<Vec<f64>>>()?;
            let fastest = rates[1..].iter().copied().fold(0.0, f64::max);
            row.pairs.push((fastest, rates[0]));
        }
        let (after, scale) = (cpu()?, 1e6 / cell_size(&pipeline) as f64);
        let used = |at: usize| (after[at] - before[at]) * scale;
        let least = (1..servers.len()).map(used).fold(f64::MAX, f64::min);
        row.cpu_us.push((least, used(0)));
        table.add(&row);
    }
    Ok(())
}

//! Resident memory of collections: per key for small ones, per element for large ones.

use anyhow::Result;
use tandem_e2e::usage::resident_bytes;

use super::check::load_each;
use super::commands::{HSET, LPUSH, SADD, XADD, ZADD};
use super::request::Requests;
use super::server::{KINDS, Kind, Server};
use super::settings::Settings;
use super::table::{Better, Table};

/// Name, command, arguments per element, and number of elements.
const SMALL: &[(&str, &str, &str, u64)] = &[
    ("hash of 10 x (6 + 10 B)", "HSET", "name%% ??????????", 10),
    ("set of 20 integers", "SADD", "1~~~%%", 20),
    ("set of 20 x 10 B", "SADD", "????????%%", 20),
    ("zset of 20 x 10 B", "ZADD", "1~~~~~~ ????????%%", 20),
    ("list of 50 x 20 B", "RPUSH", "??????????????????%%", 50),
];

const LARGE: &[(&str, &str)] = &[
    ("hash of 1 M x (10 + 10 B)", HSET),
    ("set of 1 M x 10 B", SADD),
    ("zset of 1 M x 10 B", ZADD),
    ("list of 1 M x 20 B", LPUSH),
    ("stream of 1 M x 2 fields", XADD),
];

/// Elements of all small collections of a case. With fewer, the buffers of checkpoints distort the size of a key.
const SMALL_ELEMENTS: u64 = 4_000_000;
/// Elements of a large collection.
const ELEMENTS: u64 = 1_000_000;

/// Measures each case in fresh servers.
pub fn run(settings: &Settings, table: &mut Table) {
    let mut row = |name: String, requests: Requests, count: u64, units: u64| {
        if settings.wants_row(&name) {
            let bytes = |kind| growth(settings, kind, &requests, count);
            let measured = KINDS.map(|kind| Ok(vec![bytes(kind)? as f64 / units as f64]));
            table.add_measured(Better::Lower, &[name], &[measured]);
        }
    };
    for &(name, command, element, size) in SMALL {
        let keys = SMALL_ELEMENTS / size;
        let parse =
            |elements: &str| Requests::parse(&format!("{command} key:############ {elements}"));
        let all = (0..size).map(|number| element.replace("%%", &format!("{number:02}")));
        let at_once = parse(&all.collect::<Vec<_>>().join(" "));
        row(format!("{name}, written at once, B"), at_once, keys, keys);
        let singly = parse(element).in_groups(size);
        row(
            format!("{name}, one by one, B"),
            singly,
            SMALL_ELEMENTS,
            keys,
        );
    }
    for (name, line) in LARGE {
        let name = format!("{name}, B per element");
        row(name, Requests::parse(line), ELEMENTS, ELEMENTS);
    }
}

/// Returns the bytes by which `count` requests increase the resident memory. A warm-up first grows the buffers of the
/// log and the connections to their final size.
fn growth(settings: &Settings, kind: Kind, requests: &Requests, count: u64) -> Result<u64> {
    settings.ensure_time()?;
    let server = Server::start(settings, kind, &[])?;
    load_each(&server, requests, count..count + count / 25)?;
    let before = resident_bytes(server.id())?;
    load_each(&server, requests, 0..count)?;
    Ok(resident_bytes(server.id())?.saturating_sub(before))
}

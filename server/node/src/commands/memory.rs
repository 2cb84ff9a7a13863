//! The subcommands of `MEMORY` that concern the server. `MEMORY USAGE` is a command on a key.

use crate::state::server::Server;
use tandem_instance::base::memory::{resident_bytes, total_bytes};
use tandem_proto::command::{CommandId, write_help};
use tandem_proto::reply::Reply;

pub(super) fn is_about_server(id: CommandId, args: &[&[u8]]) -> bool {
    id == CommandId::Memory && args.len() == 2
}

pub(super) fn run(server: &Server, args: &[&[u8]], reply: &mut Reply<'_>) {
    match args[1].to_ascii_lowercase().as_slice() {
        b"stats" => stats(server, reply),
        b"doctor" => reply.verbatim(*b"txt", diagnosis(server).as_bytes()),
        // These two answer as a Redis that is built without jemalloc.
        b"malloc-stats" => reply.bulk(b"Stats not supported for the current allocator"),
        b"purge" => reply.ok(),
        _ => write_help(CommandId::Memory.spec(), reply),
    }
}

/// Writes the fields of Redis that have an equivalent.
fn stats(server: &Server, reply: &mut Reply<'_>) {
    let instance = &server.instance;
    let (held, resident) = (instance.pressure.held(), resident_bytes());
    let explained = crate::report::info::explained_bytes(server, resident);
    let databases = instance
        .store
        .selectable()
        .filter(|one| server.instance.shards.shows(one.number));
    let keys: i64 = databases.map(|one| one.cells.reported_counts().keys).sum();
    let figures = [
        ("peak.allocated", instance.pressure.peak() as i64),
        ("total.allocated", held as i64),
        ("lua.caches", server.scripts.size().1 as i64),
        ("keys.count", keys),
        (
            "keys.bytes-per-key",
            (held as i64).checked_div(keys).unwrap_or(0),
        ),
        ("dataset.bytes", held as i64),
        ("fragmentation.bytes", resident as i64 - explained as i64),
    ];
    reply.map(figures.len() + 1);
    for (name, figure) in figures {
        reply.bulk(name.as_bytes());
        reply.integer(figure);
    }
    reply.bulk(b"fragmentation");
    reply.double(resident as f64 / explained as f64);
}

fn diagnosis(server: &Server) -> String {
    let pressure = &server.instance.pressure;
    let budget = total_bytes(server.instance.config.read().maxmemory);
    let verdict = if pressure.is_short() {
        "Writes are throttled until changed data is on disk. Raise `maxmemory` or use a faster disk."
    } else {
        "Writes are not throttled."
    };
    let held = pressure.held();
    format!("Cached data takes {held} bytes of a budget of {budget}. {verdict}\n")
}

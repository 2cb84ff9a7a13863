//! `COMPACT [databases] [type]`, as in Pika. It only stores the request, and is not replicated.

use std::sync::Arc;

use tandem_proto::reply::Reply;
use tandem_proto::{Refusal, StoredDatabase};
use tandem_store::Store;

use super::flow::Flow;
use super::resolve::{all_opened, stored_of_numbers};
use crate::state::server::Server;

/// The types that Pika compacts separately. Here they share their files, so each stands for all.
const TYPES: [&str; 6] = ["all", "string", "hash", "set", "zset", "list"];

pub(super) fn run(server: &Arc<Server>, args: &[&[u8]], reply: &mut Reply<'_>) -> Flow {
    let databases = match choose(&server.instance.store, &args[1..]) {
        Ok(databases) => databases,
        Err(refusal) => {
            reply.refusal(&refusal);
            return Flow::Next;
        }
    };
    let server = Arc::clone(server);
    Flow::Spawn(Box::pin(async move {
        match tokio::task::spawn_blocking(move || request(&server, &databases)).await {
            Ok(()) => b"+OK\r\n".to_vec(),
            Err(_) => b"-ERR COMPACT failed; send it again\r\n".to_vec(),
        }
    }))
}

/// Stores the request on the calling thread, because a transaction cannot wait for another one.
pub(super) fn run_in_transaction(server: &Server, args: &[&[u8]], reply: &mut Reply<'_>) {
    match choose(&server.instance.store, &args[1..]) {
        Ok(databases) => {
            request(server, &databases);
            reply.ok();
        }
        Err(refusal) => reply.refusal(&refusal),
    }
}

fn request(server: &Server, databases: &[StoredDatabase]) {
    let requests = &server.upkeep.compact_requests;
    for database in databases {
        requests.add(*database);
    }
    let directory = server.instance.config.read().dir.clone();
    requests.store(&directory);
}

/// Returns the stored numbers of the databases to compact.
fn choose(store: &Store, args: &[&[u8]]) -> Result<Vec<StoredDatabase>, Refusal> {
    match args {
        [] => Ok(all_opened(store)),
        [kind] if is_type(kind) => Ok(all_opened(store)),
        [names] => named(store, names),
        [names, kind] if is_type(kind) => named(store, names),
        [_, _] => Err(Refusal::err(
            "invalid DB type; use all, string, hash, set, zset or list",
        )),
        _ => Err(Refusal::err(
            "wrong number of arguments for 'compact' command",
        )),
    }
}

fn is_type(word: &[u8]) -> bool {
    TYPES
        .iter()
        .any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
}

/// Resolves a list such as `db0,db3`.
fn named(store: &Store, names: &[u8]) -> Result<Vec<StoredDatabase>, Refusal> {
    parse_numbers(names)
        .and_then(|numbers| stored_of_numbers(store, &numbers))
        .ok_or_else(|| Refusal::err("invalid DB; name existing databases, as in COMPACT db0,db1"))
}

fn parse_numbers(names: &[u8]) -> Option<Vec<u32>> {
    String::from_utf8_lossy(names)
        .to_ascii_lowercase()
        .split(',')
        .map(|name| name.strip_prefix("db")?.parse::<u32>().ok())
        .collect()
}

//! Commands on all keys of a database. In a shard, they cover the partitions that it serves.

mod cluster_scan;
mod flush;
mod scanning;
mod swap;

pub(super) use scanning::{FoundKeys, scan};

use super::data::database;
use super::flow::Flow;
use super::slots::check_flush;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use scanning::scan_step;
use std::sync::Arc;
use tandem_merge::Kind;
use tandem_proto::command::CommandId;
use tandem_proto::glob;
use tandem_proto::reply::{Reply, SYNTAX};
use tandem_store::{Database, StoreError};

pub(super) fn run(
    server: &Arc<Server>,
    session: &mut Session,
    id: CommandId,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
    turn: &mut Turn,
) -> Result<Flow, StoreError> {
    let (now, parts) = (turn.now, server.parts_of(session.database));
    let parts = parts.map(|number| database(server, number).map(|it| &**it));
    let parts: Vec<&Database> = parts.collect::<Result<_, _>>()?;
    match id {
        CommandId::Scan => {
            let step = |part: &Database, cursor, count, each: &mut dyn FnMut(&[u8], Kind)| {
                scan_step(part, now, cursor, count, each)
            };
            // Passing over an empty partition takes thousands of lookups.
            let is_single = parts.len() == 1;
            let parts = parts
                .into_iter()
                .filter(|it| is_single || it.cells.keys() > 0);
            scan(server, args, parts.map(|it| (it.number, it)), step, reply)?;
        }
        CommandId::ClusterScan => cluster_scan::run(server, args, now, reply)?,
        CommandId::Keys => {
            let mut found = FoundKeys::for_reply(reply);
            for part in parts {
                let origins = part.commit().history.origins.clone();
                part.cells.visit_all(|_, object| {
                    if object.kind(now, &origins).is_some() && glob::matches(args[1], object.key())
                    {
                        found.push(object.key());
                    }
                    !found.is_full()
                })?;
            }
            found.answer(reply);
        }
        CommandId::RandomKey => {
            let first = turn.random.u64(..);
            let mut draw = || turn.random.u64(..);
            random_key(&parts, first, |part| part.random_key(now, &mut draw), reply)?;
        }
        CommandId::DbSize => reply.integer(parts.iter().map(|it| it.cells.keys()).sum()),
        CommandId::SwapDb => return Ok(swap::run(server, session, args, reply)),
        _ if refuse_flush(server, args, reply) => {}
        _ => {
            let numbers = flushed_by(server, id, session.database);
            return flush::run(server, session, &numbers, reply, turn);
        }
    }
    Ok(Flow::Next)
}

/// Returns the stored databases that `FLUSHDB` or `FLUSHALL` empties.
pub(super) fn flushed_by(server: &Server, id: CommandId, selected: u32) -> Vec<u32> {
    if id == CommandId::FlushDb || server.instance.shards.is_enabled() {
        return server.parts_of(selected).collect();
    }
    let open = server.instance.store.selectable();
    open.map(|one| one.number).collect()
}

/// Rejects a `FLUSHDB` or `FLUSHALL` that is invalid or cannot run now. Returns whether it did.
pub(super) fn refuse_flush(server: &Server, args: &[&[u8]], reply: &mut Reply<'_>) -> bool {
    let is_known = match args {
        [_] => true,
        [_, option] => matches!(option.to_ascii_lowercase().as_slice(), b"async" | b"sync"),
        _ => false,
    };
    let checked = if is_known {
        check_flush(server)
    } else {
        Err(SYNTAX)
    };
    checked.inspect_err(|refusal| reply.error(refusal)).is_err()
}

/// Answers `RANDOMKEY` from the first part that has a key, beginning with a random one.
pub(super) fn random_key<P>(
    parts: &[P],
    draw: u64,
    mut pick: impl FnMut(&P) -> Result<Option<Vec<u8>>, StoreError>,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let (before, after) = parts.split_at(draw as usize % parts.len().max(1));
    let mut parts = after.iter().chain(before);
    match parts.find_map(|part| pick(part).transpose()).transpose()? {
        Some(key) => reply.bulk(&key),
        None => reply.null(),
    }
    Ok(())
}

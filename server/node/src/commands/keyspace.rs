//! Commands on all keys of a database. In a shard, they cover the partitions that it serves.

mod cluster_scan;
mod flush;
mod scanning;
mod swap;

pub(super) use scanning::{FoundKeys, scan};

use super::data::database;
use super::flow::Flow;
use super::long_read::{Attempt, LongRead};
use super::slots::check_flush;
use crate::state::read_slots::Extent;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use scanning::{extent_of, scan_step};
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
    let parts = open_parts(server, session)?;
    let read = match id {
        CommandId::Scan => LongRead {
            extent: extent_of(args),
            answer: answer_scan,
        },
        CommandId::ClusterScan => LongRead {
            extent: extent_of(args),
            answer: cluster_scan::run,
        },
        CommandId::Keys => LongRead {
            extent: Extent::Whole,
            answer: answer_keys,
        },
        CommandId::RandomKey => LongRead {
            extent: Extent::Partial,
            answer: answer_random_key,
        },
        CommandId::DbSize => {
            reply.integer(parts.iter().map(|it| it.cells.keys()).sum());
            return Ok(Flow::Next);
        }
        CommandId::SwapDb => return Ok(swap::run(server, session, args, reply)),
        _ if refuse_flush(server, args, reply) => return Ok(Flow::Next),
        _ => {
            let numbers = flushed_by(server, id, session.database);
            return flush::run(server, session, &numbers, reply, turn);
        }
    };
    read.run(server, session, args, reply, turn)
}

/// Opens the stored databases that the client sees as one.
fn open_parts<'s>(server: &'s Server, session: &Session) -> Result<Vec<&'s Database>, StoreError> {
    let numbers = server.parts_of(session.database);
    numbers
        .map(|number| database(server, number).map(|it| &**it))
        .collect()
}

fn answer_scan(attempt: Attempt<'_>, reply: &mut Reply<'_>) -> Result<(), StoreError> {
    let parts = open_parts(attempt.server, attempt.session)?;
    let step = |part: &Database, cursor, count, each: &mut dyn FnMut(&[u8], Kind)| {
        scan_step(part, attempt, cursor, count, each)
    };
    // Passing over an empty partition takes thousands of lookups.
    let is_single = parts.len() == 1;
    let parts = parts
        .into_iter()
        .filter(|it| is_single || it.cells.keys() > 0);
    let numbered = parts.map(|it| (it.number, it));
    scan(attempt.server, attempt.args, numbered, step, reply)
}

fn answer_keys(attempt: Attempt<'_>, reply: &mut Reply<'_>) -> Result<(), StoreError> {
    let mut found = FoundKeys::for_reply(reply);
    for part in open_parts(attempt.server, attempt.session)? {
        part.visit_keys(attempt.now, attempt.goes_on, |key| {
            if glob::matches(attempt.args[1], key) {
                found.push(key);
            }
            !found.is_full()
        })?;
    }
    found.answer(reply);
    Ok(())
}

fn answer_random_key(attempt: Attempt<'_>, reply: &mut Reply<'_>) -> Result<(), StoreError> {
    let parts = open_parts(attempt.server, attempt.session)?;
    let mut draw = || fastrand::u64(..);
    let first = draw();
    let pick = |part: &&Database| part.random_key(attempt.now, attempt.goes_on, &mut draw);
    random_key(&parts, first, pick, reply)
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

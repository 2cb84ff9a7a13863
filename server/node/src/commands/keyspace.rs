//! Commands on all keys of a database. In a shard, they cover the partitions that it serves.

mod cluster_scan;
mod flush;
mod scanning;
mod swap;

pub(super) use scanning::{FoundKeys, scan, scan_step};

use super::context::Context;
use super::flow::Flow;
use super::long_read::{Attempt, LongRead};
use super::resolve::{check_flush, flushed_by, open_parts};
use super::step::Step;
use crate::state::read_slots::Extent;
use crate::state::server::Server;
use scanning::extent_of;
use tandem_merge::Kind;
use tandem_proto::Refusal;
use tandem_proto::command::CommandId;
use tandem_proto::glob;
use tandem_proto::reply::Reply;
use tandem_store::{Database, StoreError};

pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    let server = context.server;
    let args = step.args;
    let id = step.spec.id;
    let parts = open_parts(server, context.session)?;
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
        CommandId::SwapDb => return Ok(swap::run(server, context.session, args, reply)),
        _ if refuse_flush(server, args, reply) => return Ok(Flow::Next),
        _ => {
            let numbers = flushed_by(server, id, step.database);
            return flush::run(context, &numbers, reply);
        }
    };
    read.run(context, step, reply)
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
        Err(Refusal::SYNTAX)
    };
    checked
        .inspect_err(|refusal| reply.refusal(refusal))
        .is_err()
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

//! Commands on all keys of a database. In a shard, they cover the partitions that it serves.

mod cluster_scan;
mod flush;
mod swap;

use super::data::database;
use super::flow::Flow;
use super::slots::check_flush;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use std::sync::Arc;
use tandem_merge::{Kind, Stamp};
use tandem_proto::command::CommandId;
use tandem_proto::glob;
use tandem_proto::number::{parse_cursor, parse_i64};
use tandem_proto::reply::{NOT_INTEGER, Protocol, Reply, SYNTAX};
use tandem_store::{Database, StoreError};

/// In a shard, the bits of a cursor from this one on are the partition. The cursors of a database are shorter.
const PARTITION_SHIFT: u32 = 32;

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

/// Visits about `count` visible keys from a cursor on, and returns the next cursor.
fn scan_step(
    database: &Database,
    now: Stamp,
    cursor: u64,
    count: usize,
    each: &mut dyn FnMut(&[u8], Kind),
) -> Result<u64, StoreError> {
    let origins = database.commit().history.origins.clone();
    database.scan(cursor, count, |object| {
        let kind = object.kind(now, &origins);
        kind.map(|kind| each(object.key(), kind)).is_some()
    })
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

/// Keys for an array in a reply. The length comes first and is known last, so the keys are
/// collected, up to the limit of a reply.
pub(super) struct FoundKeys {
    encoded: Vec<u8>,
    count: usize,
    bytes_max: usize,
}

impl FoundKeys {
    pub(super) fn for_reply(reply: &Reply<'_>) -> Self {
        Self {
            encoded: Vec::new(),
            count: 0,
            bytes_max: reply.bytes_left(),
        }
    }

    /// Whether the reply is too large and will be rejected.
    pub(super) fn is_full(&self) -> bool {
        self.encoded.len() > self.bytes_max
    }

    pub(super) fn push(&mut self, key: &[u8]) {
        if !self.is_full() {
            Reply::new(&mut self.encoded, Protocol::Resp2).bulk(key);
            self.count += 1;
        }
    }

    pub(super) fn answer(&self, reply: &mut Reply<'_>) {
        reply.array(self.count);
        reply.raw(&self.encoded);
    }
}

/// Type in a `SCAN`; `None` if the name is not a type, which matches no key.
type TypeFilter = Option<Kind>;

/// Arguments of `SCAN`.
struct ScanRequest<'a> {
    cursor: u64,
    count: usize,
    pattern: Option<&'a [u8]>,
    /// Value of the `TYPE` option.
    kind: Option<TypeFilter>,
}

impl<'a> ScanRequest<'a> {
    fn parse(args: &[&'a [u8]]) -> Result<Self, &'static str> {
        let cursor = parse_cursor(args[1]).ok_or("ERR invalid cursor")?;
        let mut request = Self {
            cursor,
            count: 10,
            pattern: None,
            kind: None,
        };
        let mut words = args[2..].iter();
        while let Some(word) = words.next() {
            if word.eq_ignore_ascii_case(b"novalues") {
                return Err("ERR NOVALUES option can only be used in HSCAN");
            }
            let value = words.next().ok_or(SYNTAX)?;
            match word.to_ascii_lowercase().as_slice() {
                b"match" => request.pattern = Some(value),
                b"count" => {
                    let count = parse_i64(value).ok_or(NOT_INTEGER)?;
                    request.count = usize::try_from(count)
                        .ok()
                        .filter(|c| *c > 0)
                        .ok_or(SYNTAX)?;
                }
                b"type" => {
                    let name = value.to_ascii_lowercase();
                    let kind = Kind::ALL
                        .into_iter()
                        .find(|kind| kind.name().as_bytes() == name);
                    request.kind = Some(kind);
                }
                _ => return Err(SYNTAX),
            }
        }
        Ok(request)
    }

    fn wants(&self, key: &[u8], kind: Kind) -> bool {
        self.kind.is_none_or(|wanted| wanted == Some(kind))
            && self
                .pattern
                .is_none_or(|pattern| glob::matches(pattern, key))
    }
}

/// Answers `SCAN` from the parts of a database, in the order of their numbers. `step` visits about as many keys of a
/// part as it is asked for, from a cursor on, and returns the part's next cursor.
pub(super) fn scan<P>(
    server: &Server,
    args: &[&[u8]],
    parts: impl Iterator<Item = (u32, P)>,
    step: impl Fn(P, u64, usize, &mut dyn FnMut(&[u8], Kind)) -> Result<u64, StoreError>,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let Ok(request) = ScanRequest::parse(args).inspect_err(|refusal| reply.error(refusal)) else {
        return Ok(());
    };
    let is_sharded = server.instance.shards.is_enabled();
    let (mut found, mut seen, mut next) = (FoundKeys::for_reply(reply), 0, 0);
    for (number, part) in parts {
        if is_sharded && u64::from(number) < request.cursor >> PARTITION_SHIFT {
            continue;
        }
        let first = if is_sharded {
            u64::from(number) << PARTITION_SHIFT
        } else {
            0
        };
        if seen >= request.count {
            next = first;
            break;
        }
        let (cursor, count) = (request.cursor.saturating_sub(first), request.count - seen);
        let rest = step(part, cursor, count, &mut |key, kind| {
            seen += 1;
            if request.wants(key, kind) {
                found.push(key);
            }
        })?;
        if rest != 0 {
            next = first + rest;
            break;
        }
    }
    reply.array(2);
    reply.bulk(next.to_string().as_bytes());
    found.answer(reply);
    Ok(())
}

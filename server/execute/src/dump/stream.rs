//! Reads a stream (`RDB_TYPE_STREAM_LISTPACKS` and its revisions, which add the parts marked with their number).
//!
//! ```text
//! stream    = nodes, length, last id, [2: first id, last deleted id, entries added], groups, [4: producers]
//! node      = base id, listpack: live count, deleted count, shared field names, 0, entries
//! entry     = flags, difference to the base id, values or (count, fields and values), element count
//! group     = name, last id, [2: entries read], pending entries, consumers, [5: released entries]
//! consumer  = name, seen time, [3: active time], ids of its pending entries
//! producers = duration, size, (name, (idempotent id, id)...)..., added, duplicates
//! ```

use crate::redis::rdb::packed::{Encoding, Packed};
use crate::redis::rdb::reader::{RdbError, Reader};
use crate::stream::{Limit, StreamId, StreamPiece};
use std::collections::BTreeMap;
use std::io::Read;

const INVALID: RdbError = RdbError::Invalid("stream");

/// Flags of an entry.
const DELETED: i64 = 1;
const SHARED_FIELDS: i64 = 2;

/// Most fields of an entry: as many as one command can have.
const FIELDS_MAX: i64 = 1 << 19;

type Take<'t, E> = &'t mut dyn FnMut(StreamPiece) -> Result<(), E>;

pub(super) fn read<E: From<RdbError>>(
    reader: &mut Reader<impl Read>,
    revision: u8,
    take: Take<'_, E>,
) -> Result<(), E> {
    let (mut first, mut top, mut length) = (None, None, 0);
    for _ in 0..reader.length()? {
        let base = StreamId::from_bytes(reader.string()?.try_into().map_err(|_| INVALID)?);
        read_node::<E>(base, &reader.string()?, &mut |id, texts| {
            ensure(top.replace(id) < Some(id))?;
            first.get_or_insert(id);
            length += 1;
            take(StreamPiece::Entry(id, texts))
        })?;
    }
    ensure(reader.length()? == length)?;
    let last = read_id(reader)?;
    ensure(top <= Some(last))?;
    let (mut removed, mut added) = (StreamId::MIN, length);
    if revision >= 2 {
        read_id(reader)?;
        (removed, added) = (read_id(reader)?, read_count(reader)?.max(length));
    }
    take(StreamPiece::State {
        last,
        removed,
        added,
    })?;
    // Before revision 2, groups do not count what they have read. That is known only at the ends of the stream.
    let estimate = |position: StreamId| match first {
        _ if length == 0 || position == last => Some(length),
        Some(first) if position <= first => Some(u64::from(position == first)),
        _ => None,
    };
    for _ in 0..reader.length()? {
        read_group(reader, revision, estimate, take)?;
    }
    if revision >= 4 {
        read_producers(reader, take)?;
    }
    Ok(())
}

fn read_producers<E: From<RdbError>>(
    reader: &mut Reader<impl Read>,
    take: Take<'_, E>,
) -> Result<(), E> {
    let (duration_seconds, size) = (reader.length()?, reader.length()?);
    ensure(Limit::Duration.allows(duration_seconds) && Limit::Size.allows(size))?;
    if [duration_seconds, size] != [Limit::DEFAULT; 2] {
        take(StreamPiece::Limits {
            duration_seconds,
            size,
        })?;
    }
    for _ in 0..reader.length()? {
        let producer = reader.string()?;
        for _ in 0..reader.length()? {
            let (message, id) = (reader.string()?, read_id(reader)?);
            ensure(!producer.is_empty() && !message.is_empty())?;
            let producer = producer.clone();
            take(StreamPiece::Receipt {
                producer,
                message,
                id,
            })?;
        }
    }
    let (added, duplicates) = (read_count(reader)?, read_count(reader)?);
    if added > 0 || duplicates > 0 {
        take(StreamPiece::Tally { added, duplicates })?;
    }
    Ok(())
}

fn ensure(holds: bool) -> Result<(), RdbError> {
    holds.then_some(()).ok_or(INVALID)
}

fn read_id(reader: &mut Reader<impl Read>) -> Result<StreamId, RdbError> {
    let (ms, number) = (reader.length()?, reader.length()?);
    Ok(StreamId { ms, number })
}

/// Reads a counter that can still be incremented.
fn read_count(reader: &mut Reader<impl Read>) -> Result<u64, RdbError> {
    Ok(reader.length()?.min(i64::MAX as u64))
}

/// Reads a time; 0 for "never".
fn read_time(reader: &mut Reader<impl Read>) -> Result<u64, RdbError> {
    Ok(reader.time()?.max(0) as u64)
}

/// Reads a field count, followed by `each` strings for each field.
fn read_texts(node: &mut Packed<'_>, each: i64) -> Result<Vec<Vec<u8>>, RdbError> {
    let count = node.integer()?;
    ensure((0..=FIELDS_MAX).contains(&count))?;
    (0..count * each).map(|_| node.text()).collect()
}

fn read_node<E: From<RdbError>>(
    base: StreamId,
    bytes: &[u8],
    take: &mut impl FnMut(StreamId, Vec<Vec<u8>>) -> Result<(), E>,
) -> Result<(), E> {
    let mut node = Packed::open(bytes, Encoding::Listpack)?;
    node.integer()?;
    node.integer()?;
    let shared = read_texts(&mut node, 1)?;
    ensure(node.integer()? == 0)?;
    while !node.is_empty() {
        let flags = node.integer()?;
        let id = StreamId {
            ms: base.ms.wrapping_add_signed(node.integer()?),
            number: base.number.wrapping_add_signed(node.integer()?),
        };
        let is_live = flags & DELETED == 0;
        let mut texts = Vec::new();
        if flags & SHARED_FIELDS == 0 {
            texts = read_texts(&mut node, 2)?;
        } else {
            for field in &shared {
                let value = node.text()?;
                if is_live {
                    texts.extend([field.clone(), value]);
                }
            }
        }
        node.integer()?;
        if is_live {
            take(id, texts)?;
        }
    }
    Ok(())
}

fn read_group<E: From<RdbError>>(
    reader: &mut Reader<impl Read>,
    revision: u8,
    estimate: impl Fn(StreamId) -> Option<u64>,
    take: Take<'_, E>,
) -> Result<(), E> {
    let (group, last) = (reader.string()?, read_id(reader)?);
    let read = (revision >= 2).then(|| reader.length()).transpose()?;
    let read = read
        .or_else(|| estimate(last))
        .filter(|read| i64::try_from(*read).is_ok());
    take(StreamPiece::Group {
        name: group.clone(),
        last,
        read,
    })?;
    let mut pending = BTreeMap::new();
    for _ in 0..reader.length()? {
        let id = StreamId::from_bytes(reader.array()?);
        pending.insert(id, (read_time(reader)?, read_count(reader)?));
    }
    for _ in 0..reader.length()? {
        let (name, seen_ms) = (reader.string()?, read_time(reader)?);
        let active_ms = if revision >= 3 {
            read_time(reader)?
        } else {
            seen_ms
        };
        take(StreamPiece::Consumer {
            group: group.clone(),
            name: name.clone(),
            seen_ms,
            active_ms,
        })?;
        for _ in 0..reader.length()? {
            let id = StreamId::from_bytes(reader.array()?);
            let (delivered_ms, count) = pending.remove(&id).ok_or(INVALID)?;
            take(StreamPiece::Pending {
                group: group.clone(),
                consumer: name.clone(),
                id,
                delivered_ms,
                count,
            })?;
        }
    }
    if revision >= 5 {
        for _ in 0..reader.length()? {
            let id = StreamId::from_bytes(reader.array()?);
            let (_, count) = pending.remove(&id).ok_or(INVALID)?;
            let group = group.clone();
            take(StreamPiece::Released { group, id, count })?;
        }
    }
    Ok(ensure(pending.is_empty())?)
}

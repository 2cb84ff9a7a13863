//! Lists: elements in order, from the head to the tail. Pushing and popping are in
//! `list/ends.rs`, moving in `list/transfer.rs`, searching in `list/search.rs`.

pub(crate) mod commands;
pub(crate) mod ends;
pub(crate) mod fast;
pub(crate) mod search;
mod transfer;

use crate::argument::integer;
use crate::collection::holds;
use crate::refusal::{Done, Refusal};
use tandem_merge::{Draft, Elements, Kind, indexes};
use tandem_proto::Reply;

/// Largest list that Redis stores in a single listpack (`list-max-listpack-size`).
const LISTPACK_BYTES: usize = 8 * 1024;

/// Whether the key holds a list. Fails if it has another type.
pub(crate) fn is_list(draft: &Draft<'_>, key: &[u8]) -> Result<bool, Refusal> {
    holds(draft, key, Kind::List)
}

/// Returns the encoding that Redis would use.
pub(crate) fn encoding(draft: &Draft<'_>, key: &[u8]) -> &'static str {
    let elements = draft.by_position(key);
    let mut bytes = 0;
    // Each element has at least two bytes of overhead in a listpack.
    let fits = elements.range(0..elements.len()).all(|(_, value)| {
        bytes += value.len() + 2;
        bytes <= LISTPACK_BYTES
    });
    if fits { "listpack" } else { "quicklist" }
}

/// Resolves an index, which counts from the end if it is negative. Returns `None` if it is out of range.
fn index_of(text: &[u8], count: usize) -> Result<Option<usize>, Refusal> {
    let index = integer(text)?;
    let index = if index < 0 {
        index.saturating_add(count as i64)
    } else {
        index
    };
    let index = usize::try_from(index).ok();
    Ok(index.filter(|index| *index < count))
}

/// `LINDEX key index`
pub(crate) fn lindex(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    if !is_list(draft, args[1])? {
        reply.null();
        return Ok(());
    }
    let elements = draft.by_position(args[1]);
    let index = index_of(args[2], elements.len())?;
    match index.and_then(|index| elements.at(index)) {
        Some((_, value)) => reply.bulk(value),
        None => reply.null(),
    }
    Ok(())
}

/// `LRANGE key start stop`
pub(crate) fn lrange(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let (start, stop) = (integer(args[2])?, integer(args[3])?);
    is_list(draft, args[1])?;
    answer_range(&draft.by_position(args[1]), start, stop, reply);
    Ok(())
}

fn answer_range(elements: &Elements<'_>, start: i64, stop: i64, reply: &mut Reply<'_>) {
    let range = indexes(start, stop, elements.len());
    reply.array(range.len());
    for (_, value) in elements.range(range) {
        reply.bulk(value);
    }
}

/// `LSET key index element`
pub(crate) fn lset(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    if !is_list(draft, args[1])? {
        return Err(Refusal::NoSuchKey);
    }
    let count = draft.element_count(args[1], Kind::List);
    let missing = Refusal::Message("index out of range");
    let index = index_of(args[2], count)?.ok_or(missing)?;
    draft.set_at(args[1], index, args[3]);
    reply.ok();
    Ok(())
}

/// `LTRIM key start stop`
pub(crate) fn ltrim(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let (start, stop) = (integer(args[2])?, integer(args[3])?);
    if is_list(draft, args[1])? {
        let count = draft.element_count(args[1], Kind::List);
        let kept = indexes(start, stop, count);
        if kept.is_empty() {
            draft.drain(args[1]);
        } else {
            draft.cut(args[1], kept.end..count);
            draft.cut(args[1], 0..kept.start);
        }
    }
    reply.ok();
    Ok(())
}

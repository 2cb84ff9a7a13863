//! Strings. SET and GETEX with their options are in `string/set.rs`, conditions on the value in `string/compare.rs`,
//! counters in `string/counter.rs` and `string/bounded.rs`, and LCS in `string/lcs.rs`.

#![expect(
    clippy::unnecessary_wraps,
    reason = "all command functions have the same return type"
)]

mod bounded;
pub(crate) mod commands;
mod compare;
pub(crate) mod counter;
pub(crate) mod fast;
pub(crate) mod lcs;
pub(crate) mod set;

use crate::argument::integer;
use crate::refusal::{Done, Refusal};
use std::borrow::Cow;
use std::ops::Range;
use tandem_merge::{Draft, Kind, NEVER, Patch};
use tandem_proto::{Reply, number};

/// Longest string: Redis' `proto-max-bulk-len`.
pub(crate) const STRING_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// Longest string that Redis embeds in its object header (`OBJ_ENCODING_EMBSTR_SIZE_LIMIT` in `object.c`).
const EMBEDDED_BYTES_MAX: usize = 44;

/// Returns the encoding that Redis would use.
pub(crate) fn encoding(draft: &Draft<'_>, key: &[u8]) -> &'static str {
    let value = draft.string(key).unwrap_or_default();
    if number::parse_i64(&value).is_some() {
        "int"
    } else if value.len() <= EMBEDDED_BYTES_MAX {
        "embstr"
    } else {
        "raw"
    }
}

/// Returns the string at a key. Fails if the key has another type.
pub(crate) fn string_at<'d>(
    draft: &'d Draft<'_>,
    key: &[u8],
) -> Result<Option<Cow<'d, [u8]>>, Refusal> {
    match draft.kind(key) {
        None => Ok(None),
        Some(Kind::String) => Ok(draft.string(key)),
        Some(_) => Err(Refusal::WrongType),
    }
}

/// Returns the length of the string at a key. Fails if the key has another type.
pub(crate) fn length_at(draft: &Draft<'_>, key: &[u8]) -> Result<Option<usize>, Refusal> {
    match draft.string_length(key) {
        None if draft.kind(key).is_some() => Err(Refusal::WrongType),
        length => Ok(length),
    }
}

/// Writes the string at a key, or null.
fn answer_string(key: &[u8], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    match string_at(draft, key)? {
        Some(value) => reply.bulk(&value),
        None => reply.null(),
    }
    Ok(())
}

/// `GET key`
pub(crate) fn get(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    answer_string(args[1], draft, reply)
}

/// `MGET key [key ...]`; replies with null for a key of another type.
pub(crate) fn mget(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    reply.array(args.len() - 1);
    for key in &args[1..] {
        match string_at(draft, key) {
            Ok(Some(value)) => reply.bulk(&value),
            Ok(None) | Err(_) => reply.null(),
        }
    }
    Ok(())
}

/// `GETSET key value`
pub(crate) fn getset(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    answer_string(args[1], draft, reply)?;
    draft.set(args[1], args[2], NEVER);
    Ok(())
}

/// `GETDEL key`
pub(crate) fn getdel(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    answer_string(args[1], draft, reply)?;
    draft.delete(args[1]);
    Ok(())
}

/// `SETNX key value`
pub(crate) fn setnx(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let is_free = draft.kind(args[1]).is_none();
    if is_free {
        draft.set(args[1], args[2], NEVER);
    }
    reply.integer(is_free.into());
    Ok(())
}

/// `MSET key value [key value ...]`
pub(crate) fn mset(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    for [key, value] in pairs(args, "mset")? {
        draft.set(key, value, NEVER);
    }
    reply.ok();
    Ok(())
}

/// `MSETNX key value [key value ...]`: all or none.
pub(crate) fn msetnx(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let pairs = pairs(args, "msetnx")?;
    let all_free = pairs.iter().all(|[key, _]| draft.kind(key).is_none());
    for [key, value] in pairs.iter().filter(|_| all_free) {
        draft.set(key, value, NEVER);
    }
    reply.integer(all_free.into());
    Ok(())
}

fn pairs<'a, 'b>(
    args: &'a [&'b [u8]],
    command: &'static str,
) -> Result<&'a [[&'b [u8]; 2]], Refusal> {
    match args[1..].as_chunks::<2>() {
        (pairs, []) => Ok(pairs),
        _ => Err(Refusal::Arity(command)),
    }
}

/// `APPEND key value`
pub(crate) fn append(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let (key, tail) = (args[1], args[2]);
    let length = match length_at(draft, key)? {
        Some(old) if tail.is_empty() => old,
        Some(old) if (old + tail.len()) as u64 > STRING_BYTES_MAX => return Err(Refusal::TooLong),
        _ => draft.patch(key, Patch::Append(tail))?,
    };
    reply.integer(length as i64);
    Ok(())
}

/// `STRLEN key`
pub(crate) fn strlen(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    reply.integer(length_at(draft, args[1])?.unwrap_or(0) as i64);
    Ok(())
}

/// `GETRANGE key start end`, `SUBSTR key start end`
pub(crate) fn getrange(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let (start, end) = (integer(args[2])?, integer(args[3])?);
    let length = length_at(draft, args[1])?.unwrap_or(0);
    reply.bulk(&draft.substring(args[1], range(length as i64, start, end)));
    Ok(())
}

/// Resolves the inclusive range from `start` to `end`, like `getrangeCommand` in Redis' `t_string.c`. Negative indexes
/// count from the end.
fn range(length: i64, start: i64, end: i64) -> Range<usize> {
    if start < 0 && end < 0 && start > end {
        return 0..0;
    }

    let from_front = |at: i64| if at < 0 { (length + at).max(0) } else { at };
    let (start, end) = (from_front(start), from_front(end).min(length - 1));
    if start > end {
        return 0..0;
    }
    start as usize..end as usize + 1
}

/// `SETRANGE key offset value`
pub(crate) fn setrange(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let (key, bytes) = (args[1], args[3]);
    let offset = usize::try_from(integer(args[2])?).map_err(|_| Refusal::Offset)?;
    let mut length = length_at(draft, key)?.unwrap_or(0);
    if !bytes.is_empty() {
        if offset.saturating_add(bytes.len()) as u64 > STRING_BYTES_MAX {
            return Err(Refusal::TooLong);
        }
        length = draft.patch(key, Patch::Write { offset, bytes })?;
    }
    reply.integer(length as i64);
    Ok(())
}

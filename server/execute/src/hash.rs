//! Hashes: fields and their values.

pub(crate) mod commands;
mod expiry;
pub(crate) mod fast;

use crate::argument::{float, integer};
use crate::collection::{Collection, Values, holds};
use crate::refusal::{Done, Refusal};
use crate::string::counter::{answer_integer, exact};
use std::borrow::Cow;
use tandem_merge::{Draft, Kind, Number};
use tandem_proto::Reply;

/// Hashes, with the limits of `hash-max-listpack-entries` and `hash-max-listpack-value`.
pub(crate) const HASH: Collection = Collection {
    kind: Kind::Hash,
    listpack_entries: 512,
    listpack_bytes: 64,
    values: Values::Bytes,
};

/// Whether the key holds a hash. Fails if it has another type.
pub(crate) fn is_hash(draft: &Draft<'_>, key: &[u8]) -> Result<bool, Refusal> {
    holds(draft, key, Kind::Hash)
}

/// Returns the encoding that Redis would use.
pub(crate) fn encoding(draft: &Draft<'_>, key: &[u8]) -> &'static str {
    if HASH.is_listpack(draft, key) {
        if draft.field_deadlines(key).is_empty() {
            "listpack"
        } else {
            "listpackex"
        }
    } else {
        "hashtable"
    }
}

fn field<'d>(
    draft: &'d Draft<'_>,
    key: &[u8],
    field: &[u8],
) -> Result<Option<Cow<'d, [u8]>>, Refusal> {
    match draft.element(key, Kind::Hash, field) {
        Some(value) => Ok(Some(value)),
        None => is_hash(draft, key).map(|_| None),
    }
}

/// `HSET key field value [field value ...]`; replies with the number of new fields.
pub(crate) fn hset(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let new = set_fields(args, "hset", draft)?;
    reply.integer(new);
    Ok(())
}

/// `HMSET key field value [field value ...]`
pub(crate) fn hmset(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    set_fields(args, "hmset", draft)?;
    reply.ok();
    Ok(())
}

fn set_fields(
    args: &[&[u8]],
    command: &'static str,
    draft: &mut Draft<'_>,
) -> Result<i64, Refusal> {
    let key = args[1];
    let (pairs, []) = args[2..].as_chunks::<2>() else {
        return Err(Refusal::Arity(command));
    };
    Ok(draft.put_fields(key, pairs).ok_or(Refusal::WrongType)? as i64)
}

/// `HSETNX key field value`
pub(crate) fn hsetnx(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let is_free = field(draft, args[1], args[2])?.is_none();
    if is_free {
        draft.put(args[1], Kind::Hash, args[2], args[3]);
    }
    reply.integer(is_free.into());
    Ok(())
}

/// `HGET key field`
pub(crate) fn hget(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    match field(draft, args[1], args[2])? {
        Some(value) => reply.bulk(&value),
        None => reply.null(),
    }
    Ok(())
}

/// `HMGET key field [field ...]`
pub(crate) fn hmget(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    is_hash(draft, args[1])?;
    reply.array(args.len() - 2);
    for field in &args[2..] {
        match draft.element(args[1], Kind::Hash, field) {
            Some(value) => reply.bulk(&value),
            None => reply.null(),
        }
    }
    Ok(())
}

/// `HGETALL key`
pub(crate) fn hgetall(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    is_hash(draft, args[1])?;
    reply.map(draft.element_count(args[1], Kind::Hash));
    HASH.visit(draft, args[1], |field, value| {
        reply.bulk(field);
        reply.bulk(value);
    });
    Ok(())
}

/// `HKEYS key`
pub(crate) fn hkeys(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    is_hash(draft, args[1])?;
    reply.array(draft.element_count(args[1], Kind::Hash));
    HASH.visit(draft, args[1], |field, _| reply.bulk(field));
    Ok(())
}

/// `HVALS key`
pub(crate) fn hvals(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    is_hash(draft, args[1])?;
    reply.array(draft.element_count(args[1], Kind::Hash));
    HASH.visit(draft, args[1], |_, value| reply.bulk(value));
    Ok(())
}

/// `HEXISTS key field`
pub(crate) fn hexists(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    reply.integer(field(draft, args[1], args[2])?.is_some().into());
    Ok(())
}

/// `HSTRLEN key field`
pub(crate) fn hstrlen(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    reply.integer(field(draft, args[1], args[2])?.map_or(0, |value| value.len() as i64));
    Ok(())
}

/// `HINCRBY key field increment`
pub(crate) fn hincrby(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let delta = integer(args[3])?;
    let sum = draft
        .add(args[1], Kind::Hash, args[2], Number::Int(delta))
        .map_err(Refusal::of_field)?;
    answer_integer(sum, reply);
    Ok(())
}

/// `HINCRBYFLOAT key field increment`
pub(crate) fn hincrbyfloat(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let delta = float(args[3])?;
    if !delta.is_finite() {
        return Err(Refusal::IncrementNotFinite);
    }
    let old = field(draft, args[1], args[2])?;
    let value = old.as_deref().map_or(Ok(0.0), float);
    if !(value.map_err(|_| Refusal::FieldNotFloat)? + delta).is_finite() {
        return Err(Refusal::NanOrInfinity);
    }
    let delta = exact(args[3], delta, old.as_deref());
    let sum = draft
        .add(args[1], Kind::Hash, args[2], delta)
        .map_err(Refusal::of_field)?;
    reply.bulk(&sum.to_text());
    Ok(())
}

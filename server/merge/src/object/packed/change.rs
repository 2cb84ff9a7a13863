//! Applies effects to a packed key: in place if the size is unchanged, else with one allocation.

use super::{
    HAS_ENTRY, HAS_VALUE, LONG_KEY, Scalar, TTL_MASK, TTL_NEVER, TTL_OWN_DOT, TTL_SAME_DOT,
    VALUE_DOT, number_bytes, offsets,
};
use crate::cell::counter::Entry;
use crate::cell::written::{Written, set_written, u32_at, u64_at, written_at};
use crate::context::Context;
use crate::effect::{CellId, Effect, Kind};
use crate::origin::{Dot, OriginIndex};
use crate::stamp::{End, NEVER, Stamp};

/// Applies a `SET`, in place if the size is unchanged. Returns false unless the context covers all content.
pub(crate) fn set_string(
    bytes: &mut Box<[u8]>,
    value: &[u8],
    deadline: Stamp,
    (dot, stamp): Written,
    context: Context<'_>,
) -> bool {
    let flags = bytes[0];
    let same_shape = if deadline == NEVER {
        TTL_NEVER
    } else {
        TTL_SAME_DOT
    };
    if flags & !LONG_KEY == HAS_VALUE | same_shape {
        let offset = offsets(bytes);
        if bytes.len() - offset.key_end == value.len() {
            if !context.covers(written_at(bytes, 2).0) {
                return false;
            }
            set_written(bytes, 2, (dot, stamp));
            if deadline != NEVER {
                bytes[offset.deadline..offset.deadline + 8]
                    .copy_from_slice(&deadline.to_le_bytes());
            }
            bytes[offset.key_end..].copy_from_slice(value);
            return true;
        }
    }
    let old = Scalar::read(bytes);
    if !old.is_covered(context) {
        return false;
    }
    *bytes = Scalar::set(old.key, value, deadline, (dot, stamp)).pack(bytes[1]);
    true
}

/// Applies an increment in place. Returns false unless it continues the stored contribution.
pub(crate) fn add(bytes: &mut [u8], origin: OriginIndex, entry: &Entry) -> bool {
    if bytes[0] & HAS_ENTRY == 0 {
        return false;
    }
    let at = offsets(bytes).entry;
    if OriginIndex(u32_at(bytes, at)) != origin || u64_at(bytes, at + 4) != entry.start {
        return false;
    }
    if entry.sequence >= u64_at(bytes, at + 12) {
        bytes[at + 12..at + 20].copy_from_slice(&entry.sequence.to_le_bytes());
        bytes[at + 20..at + 29].copy_from_slice(&number_bytes(entry.sum));
        bytes[at + 29..at + 37].copy_from_slice(&entry.stamp.to_le_bytes());
    }
    true
}

/// Applies `EXPIRE` or `PERSIST` in place. Returns false unless the TTL cell has its own dot, which is covered.
pub(crate) fn put_deadline(
    bytes: &mut [u8],
    deadline: Stamp,
    (dot, stamp): Written,
    context: Context<'_>,
) -> bool {
    if bytes[0] & TTL_MASK != TTL_OWN_DOT {
        return false;
    }
    let offset = offsets(bytes);
    let (old, old_stamp) = written_at(bytes, offset.ttl);
    // NOTE A TTL that shares the type's dot is stored without one, so the key has to be repacked.
    if (old != dot && !context.covers(old))
        || written_at(bytes, 2) == (dot, stamp)
        || (old, old_stamp) == written_at(bytes, 2)
    {
        return false;
    }
    set_written(bytes, offset.ttl, (dot, stamp));
    bytes[offset.deadline..offset.deadline + 8].copy_from_slice(&deadline.to_le_bytes());
    true
}

/// Replaces a value that has its own dot (`APPEND`, `SETRANGE`, `SETBIT`) in place. Returns false unless the size is
/// unchanged and the old value is covered.
pub(crate) fn put_value(
    bytes: &mut [u8],
    value: &[u8],
    (dot, stamp): Written,
    context: Context<'_>,
) -> bool {
    if bytes[0] & (HAS_VALUE | VALUE_DOT | HAS_ENTRY) != HAS_VALUE | VALUE_DOT {
        return false;
    }
    let offset = offsets(bytes);
    let old = written_at(bytes, offset.value).0;
    if bytes.len() - offset.key_end != value.len()
        || (old != dot && !context.covers(old))
        || written_at(bytes, 2) == (dot, stamp)
    {
        return false;
    }
    set_written(bytes, offset.value, (dot, stamp));
    bytes[offset.key_end..].copy_from_slice(value);
    true
}

/// Returns the state after an effect without watermarks, or `None` if it does not fit the packed form.
pub(crate) fn changed<'a>(
    old: Scalar<'a>,
    effect: &Effect<'a>,
    (dot, stamp): Written,
    context: Context<'_>,
) -> Option<Scalar<'a>> {
    let free = |held: Option<Dot>| held.is_none_or(|held| held == dot || context.covers(held));
    let born = old.born.is_some();
    match effect {
        Effect::Clear { .. } | Effect::Flush { .. } if old.is_covered(context) => {
            Some(Scalar::void(old.key))
        }
        Effect::Expire { end, .. } if old.is_covered(context) && old.newest() <= *end => {
            Some(Scalar::void(old.key))
        }
        Effect::Others {
            kind: Kind::String, ..
        } => Some(old),
        Effect::Put {
            cell: CellId::Type(Kind::String),
            ..
        } if free(old.born.map(|(dot, _)| dot)) => Some(Scalar {
            born: Some((dot, stamp)),
            ..old
        }),
        Effect::Put {
            cell: CellId::Ttl,
            value,
            ..
        } if born && free(old.ttl.map(|(dot, _, _)| dot)) => {
            let end = End::decode(value)?;
            Some(Scalar {
                ttl: Some((dot, stamp.max(end.seen), end.deadline.max(stamp))),
                ..old
            })
        }
        Effect::Put {
            cell: CellId::Element(Kind::String, []),
            value,
            ..
        } if born && free(old.value.map(|(dot, _, _)| dot)) => Some(Scalar {
            value: Some((dot, stamp, value)),
            entry: old.entry_after(context),
            ..old
        }),
        Effect::Add {
            kind: Kind::String,
            element: [],
            start,
            sum,
            ..
        } if born && old.entry.is_none() => {
            let start = if *start == 0 { dot.sequence } else { *start };
            let entry = Entry::new(start, dot.sequence, *sum, stamp);
            Some(Scalar {
                entry: Some((dot.origin, entry)),
                ..old
            })
        }
        _ => None,
    }
}

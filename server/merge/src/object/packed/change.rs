//! Applies effects to a packed key: in place if the size is unchanged, else with one allocation.

use super::{
    EXTENDED, HAS_ENTRY, HAS_VALUE, Scalar, TTL_MASK, TTL_NEVER, TTL_OWN_DOT, TTL_SAME_DOT,
    VALUE_DOT, is_born, number_bytes, offsets,
};
use crate::cell::counter::Entry;
use crate::cell::written::{Written, set_written, u32_at, u64_at, written_at};
use crate::context::Context;
use crate::effect::{CellId, Effect, Kind};
use crate::generation::Role;
use crate::object::head::{Names, TtlDot, TypeDot};
use crate::origin::{Dot, OriginIndex};
use crate::stamp::{NEVER, Stamp};

/// The encoded names of a `SET` that begins a generation.
const NAMES_OF_SET: &[u8] = &[0x26, 1];

/// Applies a `SET`, in place if the size is unchanged. Returns false unless the context covers all content.
pub(crate) fn set_string(
    bytes: &mut Box<[u8]>,
    value: &[u8],
    (deadline, generation): (Stamp, Stamp),
    (dot, stamp): Written,
    context: Context<'_>,
) -> bool {
    let flags = bytes[0];
    let same_shape = if deadline == NEVER {
        TTL_NEVER
    } else {
        TTL_SAME_DOT
    };
    if flags & !EXTENDED == HAS_VALUE | same_shape {
        let offset = offsets(bytes);
        let has_same_names = match generation {
            0 => offset.names == offset.key,
            _ => bytes[offset.names..offset.key] == *NAMES_OF_SET,
        };
        if bytes.len() - offset.key_end == value.len() && has_same_names {
            if !context.covers(written_at(bytes, 2).0) {
                return false;
            }
            set_written(
                bytes,
                2,
                (dot, if generation == 0 { stamp } else { generation }),
            );
            if deadline != NEVER {
                let deadline = deadline.max(stamp).max(generation);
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
    *bytes = Scalar::set(old.key, value, deadline, generation, (dot, stamp)).pack(bytes[1]);
    true
}

/// Names the generation again, in place. Returns false unless the type has its own dot, which is covered, and the size
/// is unchanged.
pub(crate) fn put_type(bytes: &mut [u8], new: &TypeDot, context: Context<'_>) -> bool {
    let flags = bytes[0];
    let shares_dot = flags & (HAS_VALUE | VALUE_DOT) == HAS_VALUE
        || matches!(flags & TTL_MASK, TTL_NEVER | TTL_SAME_DOT);
    if flags & EXTENDED == 0 || !is_born(bytes) || shares_dot {
        return false;
    }
    let old = Scalar::read(bytes);
    let is_replaced = |(dot, stamp): Written| context.covers(dot) && stamp == new.stamp;
    if !old.born.is_some_and(is_replaced)
        || old.names.naming.role == Role::Absent
        || old.value.is_some_and(|(dot, ..)| dot == new.dot)
        || old.ttl.is_some_and(|(dot, ..)| dot == new.dot)
        || !new.expires_by(old.ttl_write().as_ref())
    {
        return false;
    }
    let names = Names::of(Some(new), old.ttl_write().as_ref()).to_bytes(new.stamp);
    let offset = offsets(bytes);
    if names.len() != offset.key - offset.names {
        return false;
    }
    bytes[offset.names..offset.key].copy_from_slice(&names);
    set_written(bytes, 2, (new.dot, new.stamp));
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
pub(crate) fn put_deadline(bytes: &mut [u8], new: &TtlDot, context: Context<'_>) -> bool {
    if bytes[0] & TTL_MASK != TTL_OWN_DOT {
        return false;
    }
    let TtlDot {
        dot,
        stamp,
        deadline,
        span,
    } = *new;
    let offset = offsets(bytes);
    if offset.names < offset.key || !span.is_none() {
        let old = Scalar::read(bytes);
        let fits = old.type_write().is_some_and(|it| it.expires_by(Some(new)));
        if !fits || old.names.ttl != span {
            return false;
        }
    }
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
    old: &Scalar<'a>,
    effect: &Effect<'a>,
    (dot, stamp): Written,
    context: Context<'_>,
) -> Option<Scalar<'a>> {
    let free = |held: Option<Dot>| held.is_none_or(|held| held == dot || context.covers(held));
    let is_absent = old.names.naming.role == Role::Absent;
    let born = old.born.is_some() && !is_absent;
    match effect {
        Effect::Remove {
            cell: CellId::Absence,
            ..
        } if is_absent && old.born.is_some_and(|(dot, _)| context.covers(dot)) => Some(Scalar {
            entry: old.entry,
            ..Scalar::void(old.key)
        }),
        Effect::Clear { .. } if !is_absent && old.is_covered(context) => {
            Some(Scalar::void(old.key))
        }
        Effect::Flush { .. } if old.is_covered(context) => Some(Scalar::void(old.key)),
        Effect::Expire { end, .. }
            if !is_absent && old.is_covered(context) && old.newest() <= *end =>
        {
            Some(Scalar::void(old.key))
        }
        Effect::Others {
            kind: Kind::String, ..
        } => Some(*old),
        Effect::Put {
            cell: cell @ (CellId::Type(Kind::String) | CellId::Absence),
            value,
            ..
        } if free(old.born.map(|(dot, _)| dot)) => {
            let new = TypeDot::new(cell, value, (dot, stamp))?;
            let is_same_cell = old.type_write().is_none_or(|it| it.cell() == *cell);
            let ttl = old.ttl_write();
            (is_same_cell && new.expires_by(ttl.as_ref())).then(|| Scalar {
                born: Some((dot, new.stamp)),
                names: Names::of(Some(&new), ttl.as_ref()),
                ..*old
            })
        }
        Effect::Put {
            cell: CellId::Ttl,
            value,
            ..
        } if born && free(old.ttl.map(|(dot, _, _)| dot)) => {
            let (new, born) = (TtlDot::new(value, (dot, stamp))?, old.type_write()?);
            born.expires_by(Some(&new)).then(|| Scalar {
                ttl: Some((dot, new.stamp, new.deadline)),
                names: Names::of(Some(&born), Some(&new)),
                ..*old
            })
        }
        Effect::Put {
            cell: CellId::Element(Kind::String, []),
            value,
            ..
        } if born && free(old.value.map(|(dot, _, _)| dot)) => Some(Scalar {
            value: Some((dot, stamp, value)),
            entry: old.entry_after(context),
            ..*old
        }),
        Effect::Add {
            kind: Kind::String,
            element: [],
            start,
            sum,
            ..
        } if born && old.entry.is_none() => {
            let entry = Entry::of_increment(*start, *sum, (dot, stamp));
            Some(Scalar {
                entry: Some((dot.origin, entry)),
                ..*old
            })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::written::UNWRITTEN;

    #[test]
    fn a_set_in_place_knows_the_names_of_a_set() {
        let set = Scalar::set(b"k", b"v", NEVER, 0x8001, UNWRITTEN);
        assert_eq!(set.names.to_bytes(0x8001), NAMES_OF_SET);
    }
}

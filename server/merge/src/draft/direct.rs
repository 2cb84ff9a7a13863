//! The hot path: single commands without a [`Draft`](super::Draft). They produce the same effects straight from the
//! stored object, and avoid allocations unless a watermark is needed.

use super::addition::{AddError, Adder, Addition, addition, parts_with_addition};
use super::roster::Stored;
use super::ttl::ObservedTtl;
use crate::cell::counter::Amount;
use crate::concurrency::Concurrency;
use crate::effect::{CellId, Effect, EffectWriter, Kind, Number, Watermarks};
use crate::object::{Object, Observed};
use crate::origin::{OriginIndex, Origins};
use crate::position::{self, Inserter, Side};
use crate::stamp::{End, NEVER, Stamp};
use tandem_proto::number::parse_i64;

/// The key that a command operates on, with its stored object.
struct Operand<'a> {
    object: Option<&'a Object>,
    key: &'a [u8],
    now: Stamp,
    origins: &'a Origins,
}

impl Operand<'_> {
    fn watermarks(&self, scope: Observed<'_>) -> Vec<u8> {
        let mut watermarks = Vec::new();
        if let Some(object) = self.object {
            object.observed_watermarks(scope, false, self.origins, &mut watermarks);
        }
        watermarks
    }

    fn clear(&self, out: &mut EffectWriter) {
        let watermarks = self.watermarks(Observed::All);
        out.push(&Effect::Clear {
            key: self.key,
            watermarks: Watermarks(&watermarks),
        });
    }

    fn remove_expired(&self, hide: Stamp, out: &mut EffectWriter) {
        if hide > 0 {
            let watermarks = self.watermarks(Observed::UpTo(hide));
            out.push(&Effect::Expire {
                key: self.key,
                end: hide,
                watermarks: Watermarks(&watermarks),
            });
        }
    }

    /// Emits the effects that must precede a write of type `kind`. The key must have that type (`shown`) or be
    /// invisible. Returns the object unless it was cleared, and the stamp up to which its content has expired.
    fn prepare_write(
        &self,
        kind: Kind,
        shown: bool,
        ttl: ObservedTtl<'_>,
        out: &mut EffectWriter,
    ) -> (Option<&Object>, Stamp) {
        let key = self.key;
        let mut left = self.object;
        let hide = left.map_or(0, |object| object.hidden_upto(self.now));
        if shown && hide > 0 {
            self.remove_expired(hide, out);
            ttl.restore(out);
        } else if shown {
            // A command that writes several times repeats the deadline once.
            if out.is_empty() {
                ttl.repeat(out);
            }
        } else if left.take().is_some() {
            self.clear(out);
            if hide > 0 {
                ttl.mark_as_expired(key, hide, out);
            }
        }
        if left.is_some_and(|object| object.has_other_than(kind)) {
            let watermarks = self.watermarks(Observed::OtherThan(kind));
            out.push(&Effect::Others {
                key,
                kind,
                watermarks: Watermarks(&watermarks),
            });
        }
        if !shown {
            let (cell, watermarks) = (CellId::Type(kind), Watermarks::default());
            out.push(&Effect::Put {
                key,
                cell,
                value: &[],
                watermarks,
            });
        }
        (left, hide)
    }

    fn put(&self, left: Option<&Object>, cell: CellId<'_>, value: &[u8], out: &mut EffectWriter) {
        let watermarks = match (left, cell) {
            (Some(_), CellId::Element(kind, name)) => {
                self.watermarks(Observed::Element(kind, name))
            }
            _ => Vec::new(),
        };
        out.push(&Effect::Put {
            key: self.key,
            cell,
            value,
            watermarks: Watermarks(&watermarks),
        });
    }
}

/// `SET`. `deadline` is [`NEVER`] without a TTL, and must not be in the past.
#[inline]
pub fn set_string(
    object: Option<&Object>,
    key: &[u8],
    value: &[u8],
    deadline: Stamp,
    origins: &Origins,
    out: &mut EffectWriter,
) {
    let mut watermarks = Vec::new();
    if let Some(object) = object {
        object.observed_watermarks(Observed::All, false, origins, &mut watermarks);
    }
    out.push(&Effect::SetString {
        key,
        value,
        deadline,
        watermarks: Watermarks(&watermarks),
    });
}

/// `SET KEEPTTL`, `APPEND`, `SETRANGE`: replaces the value of a string without writing its type or TTL. Any other key
/// becomes a string.
pub fn replace(
    ttl: ObservedTtl<'_>,
    key: &[u8],
    value: &[u8],
    origins: &Origins,
    out: &mut EffectWriter,
) {
    let ObservedTtl { object, now, .. } = ttl;
    if object.and_then(|object| object.kind(now, origins)) == Some(Kind::String) {
        put_elements(ttl, key, Kind::String, &[(&[], value)], origins, out);
        return;
    }
    let shown = object.filter(|object| object.kind(now, origins).is_some());
    let deadline = shown
        .and_then(|object| object.visible_deadline(now))
        .unwrap_or(NEVER);
    set_string(object, key, value, deadline, origins, out);
}

/// `HSET`, `SADD`, `ZADD` of one or more elements with distinct names. Returns false if the key has another type.
/// [`place_fields`] has to follow for the new fields of a hash.
pub fn put_elements(
    ttl: ObservedTtl<'_>,
    key: &[u8],
    kind: Kind,
    elements: &[(&[u8], &[u8])],
    origins: &Origins,
    out: &mut EffectWriter,
) -> bool {
    let ObservedTtl { object, now, .. } = ttl;
    let shown = object.and_then(|object| object.kind(now, origins));
    if shown.is_some_and(|shown| shown != kind) {
        return false;
    }
    let operand = Operand {
        object,
        key,
        now,
        origins,
    };
    let (left, _) = operand.prepare_write(kind, shown.is_some(), ttl, out);
    for (name, value) in elements {
        operand.put(left, CellId::Element(kind, name), value, out);
    }
    true
}

/// Puts the fields that a record adds at the end of their hash. `object` is `None` unless the key is a visible hash.
pub fn place_fields(
    object: Option<&Object>,
    key: &[u8],
    added: &[&[u8]],
    now: Stamp,
    origins: &Origins,
    out: &mut EffectWriter,
) {
    let count = object.map_or(0, |object| object.element_count(Kind::Hash, now, origins));
    let stored = Stored {
        object,
        now,
        origins,
    };
    stored.write_roster(key, count + added.len(), |_| true, added, out);
}

/// `LPUSH`, `RPUSH` of one or more values. Returns the new length, or `None` if the key has another type.
pub fn push(
    ttl: ObservedTtl<'_>,
    key: &[u8],
    side: Side,
    values: &[&[u8]],
    own: OriginIndex,
    origins: &Origins,
    out: &mut EffectWriter,
) -> Option<usize> {
    let ObservedTtl { object, now, .. } = ttl;
    let shown = object.and_then(|object| object.kind(now, origins));
    if shown.is_some_and(|shown| shown != Kind::List) {
        return None;
    }
    let operand = Operand {
        object,
        key,
        now,
        origins,
    };
    let (left, hide) = operand.prepare_write(Kind::List, shown.is_some(), ttl, out);
    let end = left.and_then(|object| object.list_end(side));
    let mut name = Vec::with_capacity(16);
    for (index, value) in (0..).zip(values) {
        let inserter = Inserter {
            own,
            index,
            origins,
        };
        inserter.pushed(end.map(|(name, _)| name), side, &mut name);
        operand.put(None, CellId::Element(Kind::List, &name), value, out);
    }
    Some(left.map_or(0, |object| object.count_after(Kind::List, hide)) + values.len())
}

/// `LPOP`, `RPOP` of one element, which is returned. The key must hold [only](Object::is_only) a list.
pub fn pop<'o>(
    object: &'o Object,
    side: Side,
    now: Stamp,
    origins: &Origins,
    out: &mut EffectWriter,
) -> Option<&'o [u8]> {
    let (name, value) = object.list_end(side)?;
    remove(object, (Kind::List, name), now, origins, out);
    Some(value)
}

/// Removes an existing element. The key must hold [only](Object::is_only) this type.
pub fn remove(
    object: &Object,
    (kind, name): (Kind, &[u8]),
    now: Stamp,
    origins: &Origins,
    out: &mut EffectWriter,
) {
    let key = object.key();
    let operand = Operand {
        object: Some(object),
        key,
        now,
        origins,
    };
    if object.count_after(kind, 0) == 1 {
        operand.clear(out);
    } else if kind == Kind::List {
        let mut position = Vec::new();
        position::to_record(name, origins, &mut position);
        let (first, last) = (&position, &position);
        out.push(&Effect::Cut { key, first, last });
    } else {
        out.push(&Effect::Remove {
            key,
            cell: CellId::Element(kind, name),
            watermarks: Watermarks(&operand.watermarks(Observed::Element(kind, name))),
        });
    }
}

/// `INCRBY`, `HINCRBY`, `ZINCRBY` and their float forms. Returns the new visible value.
#[expect(
    clippy::too_many_arguments,
    reason = "the hot path borrows everything one by one"
)]
pub fn add(
    ttl: ObservedTtl<'_>,
    key: &[u8],
    kind: Kind,
    element: &[u8],
    delta: Number,
    own: Option<OriginIndex>,
    origins: &Origins,
    out: &mut EffectWriter,
) -> Result<Number, AddError> {
    let ObservedTtl { object, now, .. } = ttl;
    if let (Kind::String, Number::Int(delta)) = (kind, delta)
        && let Some((start, sum, value)) = increment_packed(object, delta, own, now)
    {
        ttl.repeat(out);
        let sum = Number::Int(sum);
        out.push(&Effect::Add {
            key,
            kind,
            element,
            start,
            sum,
        });
        return Ok(Number::Int(value));
    }
    let shown = object.and_then(|object| object.kind(now, origins));
    if shown.is_some_and(|shown| shown != kind) || kind == Kind::Set {
        return Err(AddError::WrongType);
    }
    let seen = object.filter(|_| shown.is_some());
    let old = seen.map_or(Amount::Absent, |object| {
        let hide = object.hidden_upto(now);
        object.parts(kind, element, hide, origins).amount(kind)
    });
    let target = sum(kind, old, delta)?;
    let operand = Operand {
        object,
        key,
        now,
        origins,
    };
    let (left, hide) = operand.prepare_write(kind, shown.is_some(), ttl, out);
    let concurrency = ttl.concurrency;
    let adder = Adder { own, concurrency };
    let addition = addition(left, kind, element, delta, adder, hide, origins)
        .filter(|_| target.is_contribution);
    let Some(addition) = addition else {
        let value = crate::cell::counter::value_of(kind, target.value);
        operand.put(left, CellId::Element(kind, element), &value, out);
        return Ok(target.value);
    };
    if kind == Kind::Hash && matches!(old, Amount::Absent) {
        place_fields(seen, key, &[element], now, origins, out);
    }
    if addition.folds
        && let Some(object) = left
    {
        // Only a write or a removal of the value takes the contributions.
        let cell = CellId::Element(kind, element);
        let watermarks = Watermarks::default();
        match object.cell(kind, element, origins).winner(0, origins) {
            Some(value) => operand.put(left, cell, &value, out),
            None => out.push(&Effect::Remove {
                key,
                cell,
                watermarks,
            }),
        }
    }
    let Addition { start, sum, .. } = addition;
    out.push(&Effect::Add {
        key,
        kind,
        element,
        start,
        sum,
    });
    Ok(match target.value {
        Number::Float(value) => {
            let view = left.map_or_default(|object| object.cell(kind, element, origins));
            let parts = parts_with_addition(&view, Some(addition), hide, origins);
            float_after(parts.amount(kind), value)
        }
        Number::Int(_) => target.value,
    })
}

/// Fast path of `INCR`, for a packed counter whose only contribution is the local origin's. Returns the start and new
/// sum of the contribution and the new visible value, or `None` for other keys and on overflow.
#[inline]
fn increment_packed(
    object: Option<&Object>,
    delta: i64,
    own: Option<OriginIndex>,
    now: Stamp,
) -> Option<(u64, i64, i64)> {
    let counter = object?.counter(now)?;
    if own != Some(counter.origin) {
        return None;
    }
    let base = counter.base.map_or(Some(0), parse_i64)?;
    let sum = counter.sum.checked_add(delta)?;
    let value = base.checked_add(counter.sum)?.checked_add(delta)?;
    Some((counter.start, sum, value))
}

/// `DEL`. Returns whether the key was visible.
pub fn delete(
    object: Option<&Object>,
    key: &[u8],
    now: Stamp,
    origins: &Origins,
    out: &mut EffectWriter,
) -> bool {
    if object
        .and_then(|object| object.kind(now, origins))
        .is_none()
    {
        return false;
    }
    Operand {
        object,
        key,
        now,
        origins,
    }
    .clear(out);
    true
}

/// `EXPIRE`. A past deadline deletes the key. Returns whether the key was visible.
pub fn expire(
    object: Option<&Object>,
    key: &[u8],
    deadline: Stamp,
    now: Stamp,
    origins: &Origins,
    out: &mut EffectWriter,
) -> bool {
    let Some(shown) = object.filter(|object| object.kind(now, origins).is_some()) else {
        return false;
    };
    let operand = Operand {
        object,
        key,
        now,
        origins,
    };
    if deadline < now {
        operand.clear(out);
    } else {
        operand.remove_expired(shown.hidden_upto(now), out);
        let (value, length) = End::of(deadline, shown.newest()).encode();
        operand.put(None, CellId::Ttl, &value[..length], out);
    }
    true
}

/// Removes the expired content of a key (rule 11), or type and TTL cells that have no content left.
pub fn sweep(object: &Object, now: Stamp, origins: &Origins, out: &mut EffectWriter) {
    let operand = Operand {
        object: Some(object),
        key: object.key(),
        now,
        origins,
    };
    match object.hidden_upto(now) {
        0 => operand.clear(out),
        hide => {
            operand.remove_expired(hide, out);
            let ttl = ObservedTtl {
                object: Some(object),
                now,
                concurrency: Concurrency::Always,
            };
            ttl.restore(out);
        }
    }
}

/// Result of an increment.
pub(crate) struct Increment {
    /// The new visible value.
    pub(crate) value: Number,
    /// Whether the increment can be a contribution. Otherwise the result has to be written as a value.
    pub(crate) is_contribution: bool,
}

/// Returns the value after a float increment as every reader will compute it, which may differ from `expected`.
pub(crate) fn float_after(amount: Amount, expected: f64) -> Number {
    match amount {
        Amount::Number(number) => number,
        Amount::Absent | Amount::Other => Number::Float(expected),
    }
}

/// Adds `delta` to the visible value, with the checks that Redis makes.
pub(crate) fn sum(kind: Kind, old: Amount, delta: Number) -> Result<Increment, AddError> {
    let refused = match delta {
        Number::Int(_) if kind != Kind::Zset => AddError::NotInteger,
        _ => AddError::NotFloat,
    };
    let old = match old {
        Amount::Absent if kind == Kind::Zset => Number::Float(0.0),
        Amount::Absent => Number::Int(0),
        Amount::Number(number) => number,
        Amount::Other => return Err(refused),
    };
    if let (Number::Int(old), Number::Int(delta)) = (old, delta) {
        let value = old.checked_add(delta).ok_or(AddError::Overflow)?;
        return Ok(Increment {
            value: Number::Int(value),
            is_contribution: true,
        });
    }
    if refused == AddError::NotInteger {
        return Err(refused);
    }
    let value = old.as_float() + delta.as_float();
    let finite = value.is_finite() && delta.as_float().is_finite();
    // A score may be infinite. It is then written as a value, because sums of infinities are undefined.
    if value.is_nan() || (!finite && kind != Kind::Zset) {
        return Err(AddError::NanOrInfinity);
    }
    Ok(Increment {
        value: Number::Float(value),
        is_contribution: finite,
    })
}

//! The hot path: single commands without a [`Draft`](super::Draft). They produce the same effects straight from the
//! stored object, and avoid allocations unless a watermark is needed.

use super::addition::{
    AddError, Adder, Addition, addition, fold_ended_sums, increment, parts_with_addition,
};
use super::author::Author;
use super::naming::{Namer, Touch};
use super::roster::Stored;
use crate::cell::counter::Amount;
use crate::concurrency::Concurrency;
use crate::effect::{CellId, Effect, EffectWriter, Kind, Number, Watermarks};
use crate::end::End;
use crate::generation::Span;
use crate::hidden::{Hidden, NOTHING};
use crate::object::{Object, Observed};
use crate::origin::{OriginIndex, Origins};
use crate::position::{self, Inserter, Side};
use crate::stamp::Stamp;
use tandem_proto::number::parse_i64;

/// The key that a command operates on, with its stored object.
struct Operand<'a> {
    author: Author<'a>,
    key: &'a [u8],
}

impl<'a> Operand<'a> {
    #[inline]
    fn watermarks(&self, scope: Observed<'_>) -> Vec<u8> {
        let mut watermarks = Vec::new();
        if let Some(object) = self.author.object {
            object.observed_watermarks(scope, false, self.author.origins, &mut watermarks);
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

    fn remove_expired(&self, hide: &Hidden, out: &mut EffectWriter) {
        if !hide.is_nothing() {
            let watermarks = self.watermarks(Observed::Hidden(hide));
            out.push(&Effect::Expire {
                key: self.key,
                end: hide.most(),
                watermarks: Watermarks(&watermarks),
            });
        }
    }

    /// Emits the effects that must precede a write of type `kind`. The key must have that type (`shown`) or be
    /// invisible. Returns the object unless it was cleared.
    #[inline]
    fn prepare_write(
        &self,
        (kind, touch): (Kind, Touch),
        (hide, shown): (&Hidden, Option<Kind>),
        out: &mut EffectWriter,
    ) -> Option<&'a Object> {
        let (author, key) = (self.author, self.key);
        if shown.is_none() {
            self.create((kind, touch), hide, out);
            return None;
        }
        // A command that writes several times repeats the deadline once.
        if out.is_empty() || !hide.is_nothing() {
            self.proceed((kind, touch), hide, out);
        }
        if author
            .object
            .is_some_and(|object| object.has_other_than(kind))
        {
            let watermarks = self.watermarks(Observed::OtherThan(kind));
            out.push(&Effect::Others {
                key,
                kind,
                watermarks: Watermarks(&watermarks),
            });
        }
        author.object
    }

    /// Precedes a write to a visible key.
    #[inline]
    fn proceed(&self, what: (Kind, Touch), hide: &Hidden, out: &mut EffectWriter) {
        let is_named = self.author.object.is_some_and(Object::is_named);
        if is_named || self.author.concurrency.is_possible() || !hide.is_nothing() {
            self.write_head(what, hide, out);
        }
    }

    #[inline(never)]
    fn write_head(&self, what: (Kind, Touch), hide: &Hidden, out: &mut EffectWriter) {
        match self.author.namer(self.key) {
            Some(namer) => _ = namer.proceed(what, hide, false, out),
            None if hide.is_nothing() => self.author.repeat(out),
            None => {
                self.remove_expired(hide, out);
                self.author.restore(out);
            }
        }
    }

    /// Precedes a write to an invisible key.
    fn create(&self, (kind, touch): (Kind, Touch), hide: &Hidden, out: &mut EffectWriter) {
        if self.author.object.is_some() {
            self.clear(out);
            if !hide.is_nothing() {
                self.author.report_expiry(self.key, hide, out);
            }
        }
        match self.author.namer(self.key) {
            Some(namer) => _ = namer.create((kind, touch), out),
            None => self.put(None, CellId::Type(kind), &[], out),
        }
    }

    /// Removes the contributions to an element, which takes a write or a removal of its value.
    fn remove_sums(&self, object: &Object, (kind, element): (Kind, &[u8]), out: &mut EffectWriter) {
        let (cell, origins) = (CellId::Element(kind, element), self.author.origins);
        match object
            .cell(kind, element, origins)
            .winner(&NOTHING, origins)
        {
            Some(value) => self.put(Some(object), cell, &value, out),
            None => out.push(&Effect::Remove {
                key: self.key,
                cell,
                watermarks: Watermarks::default(),
            }),
        }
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

/// `SET`. `deadline` is [`NEVER`](crate::NEVER) without a TTL, and must not be in the past.
#[inline]
pub fn set_string(
    author: Author<'_>,
    key: &[u8],
    value: &[u8],
    deadline: Stamp,
    out: &mut EffectWriter,
) {
    // It takes all that was observed, so only what is to come decides whether it needs a name.
    let (deadline, generation) = if author.names_new_keys() {
        (deadline, Namer { author, key }.replacing_generation())
    } else {
        (author.replacement(deadline), 0)
    };
    out.push(&Effect::SetString {
        key,
        value,
        deadline,
        generation,
        watermarks: Watermarks(&Operand { author, key }.watermarks(Observed::All)),
    });
}

/// `HSET`, `SADD`, `ZADD` of one or more elements with distinct names. Returns false if the key has another type.
/// [`place_fields`] has to follow for the new fields of a hash.
pub fn put_elements(
    author: Author<'_>,
    key: &[u8],
    kind: Kind,
    elements: &[(&[u8], &[u8])],
    out: &mut EffectWriter,
) -> bool {
    let (hide, shown) = author.look();
    if shown.is_some_and(|shown| shown != kind) {
        return false;
    }
    let operand = Operand { author, key };
    let touch = if kind == Kind::String {
        Touch::Text
    } else {
        Touch::Parts
    };
    let left = operand.prepare_write((kind, touch), (&hide, shown), out);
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

/// `LPUSH`, `RPUSH` of one or more values. Returns the new length, or `None` if the key has another type or the author
/// has no origin.
pub fn push(
    author: Author<'_>,
    key: &[u8],
    side: Side,
    values: &[&[u8]],
    out: &mut EffectWriter,
) -> Option<usize> {
    let own = author.own?;
    let (hide, shown) = author.look();
    if shown.is_some_and(|shown| shown != Kind::List) {
        return None;
    }
    let operand = Operand { author, key };
    let left = operand.prepare_write((Kind::List, Touch::Parts), (&hide, shown), out);
    let end = left.and_then(|object| object.list_end(side));
    let mut name = Vec::with_capacity(16);
    for (index, value) in (0..).zip(values) {
        let inserter = Inserter {
            own,
            index,
            origins: author.origins,
        };
        inserter.pushed(end.map(|(name, _)| name), side, &mut name);
        operand.put(None, CellId::Element(Kind::List, &name), value, out);
    }
    Some(left.map_or(0, |object| object.count_after(Kind::List, &hide)) + values.len())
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
    let author = Author::alone(Some(object), now, origins);
    let operand = Operand { author, key };
    if object.count_after(kind, &NOTHING) == 1 {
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
pub fn add(
    author: Author<'_>,
    key: &[u8],
    kind: Kind,
    element: &[u8],
    delta: Number,
    out: &mut EffectWriter,
) -> Result<Number, AddError> {
    let (own, operand) = (author.own, Operand { author, key });
    let Author {
        object,
        now,
        origins,
        ..
    } = author;
    if let (Kind::String, Number::Int(delta)) = (kind, delta)
        && let Some((start, sum, value)) = increment_packed(object, delta, own, now)
    {
        operand.proceed((kind, Touch::Parts), &NOTHING, out);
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
    if let (Kind::String, Number::Int(delta)) = (kind, delta)
        && let Some(value) = increment_shared(&operand, delta, out)
    {
        return Ok(Number::Int(value));
    }
    let (hidden, shown) = author.look();
    if shown.is_some_and(|shown| shown != kind) || kind == Kind::Set {
        return Err(AddError::WrongType);
    }
    let seen = object.filter(|_| shown.is_some());
    let hide = seen.map_or(&NOTHING, |_| &hidden);
    let old = seen.map_or(Amount::Absent, |object| {
        object.parts(kind, element, hide, origins).amount(kind)
    });
    let target = sum(kind, old, delta)?;
    let concurrency = author.concurrency;
    let adder = Adder { own, concurrency };
    let addition = addition(seen, kind, element, delta, adder, hide, origins)
        .filter(|_| target.is_contribution);
    let writes_text = kind == Kind::String && addition.is_none_or(|it| it.folds);
    let touch = if writes_text {
        Touch::Text
    } else {
        Touch::Parts
    };
    let left = operand.prepare_write((kind, touch), (&hidden, shown), out);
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
        operand.remove_sums(object, (kind, element), out);
    } else if let Some(object) = left.filter(|_| concurrency.is_possible() && hide.is_nothing()) {
        let cell = object.cell(kind, element, origins);
        fold_ended_sums((key, kind, element), &cell, own, origins, out);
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

/// `INCR` of a counter that several masters write. Returns the new value, or `None` for other keys and on overflow.
fn increment_shared(operand: &Operand<'_>, delta: i64, out: &mut EffectWriter) -> Option<i64> {
    let Operand { author, key } = *operand;
    let object = author.object.filter(|_| author.concurrency.is_possible())?;
    let cell = object.shared_counter(author.now)?;
    let (start, sum, value) = increment(&cell, author.own?, delta)?;
    let (kind, element) = (Kind::String, &[][..]);
    operand.proceed((kind, Touch::Parts), &NOTHING, out);
    fold_ended_sums((key, kind, element), &cell, author.own, author.origins, out);
    out.push(&Effect::Add {
        key,
        kind,
        element,
        start,
        sum: Number::Int(sum),
    });
    Some(value)
}

/// `DEL`. Returns whether the key was visible. If not, there can be effects all the same: another master may have
/// written the key before.
#[inline]
pub fn delete(author: Author<'_>, key: &[u8], out: &mut EffectWriter) -> bool {
    let is_shown = author.kind().is_some();
    let namer = author.namer(key).filter(Namer::leaves_absences);
    if is_shown || (namer.is_some() && author.object.is_some()) {
        Operand { author, key }.clear(out);
    }
    if let Some(namer) = namer {
        namer.note_removal(out);
    }
    is_shown
}

/// `EXPIRE`. A past deadline deletes the key. Returns whether the key was visible.
pub fn expire(author: Author<'_>, key: &[u8], deadline: Stamp, out: &mut EffectWriter) -> bool {
    let Some((object, kind)) = author.object.zip(author.kind()) else {
        return false;
    };
    if deadline < author.now {
        return delete(author, key, out);
    }
    let hide = &object.hidden(author.now);
    if let Some(namer) = author.namer(key) {
        let generations = namer.proceed((kind, Touch::NoContent), hide, true, out);
        namer.put_ttl(deadline, generations, out);
    } else {
        let operand = Operand { author, key };
        operand.remove_expired(hide, out);
        let (value, length) = End::of(author.replacement(deadline), object.newest()).encode();
        operand.put(None, CellId::Ttl, &value[..length], out);
    }
    true
}

/// Removes the hidden content of a key (rule 11), or type and TTL cells that have no content left.
pub fn sweep(author: Author<'_>, out: &mut EffectWriter) {
    let Some(object) = author.object else { return };
    let (key, hide) = (object.key(), &object.hidden(author.now));
    let operand = Operand { author, key };
    if hide.is_nothing() {
        return operand.clear(out);
    }
    let namer = object.is_named().then_some(Namer { author, key });
    match (namer, author.kind()) {
        (Some(namer), Some(kind)) => _ = namer.proceed((kind, Touch::NoContent), hide, false, out),
        (Some(namer), None) if !hide.is_uniform() => {
            namer.discard(hide, Span::NONE, out);
            if hide.has_expired() {
                operand.remove_expired(hide, out);
            }
        }
        _ => {
            operand.remove_expired(hide, out);
            let concurrency = Concurrency::Always;
            Author {
                concurrency,
                ..author
            }
            .restore(out);
        }
    }
}

/// Follows the [`sweep`] of a key that not every master has confirmed. If the key had replaced another, an earlier
/// replacement may still arrive, and has to lose.
pub fn outlast_rivals(author: Author<'_>, out: &mut EffectWriter) {
    let Some(object) = author.object.filter(|it| it.is_named()) else {
        return;
    };
    let (key, (_, floor)) = (object.key(), object.expired_generations(author.now));
    if floor > 0 && author.kind().is_none() {
        Namer { author, key }.note_expiry(&object.hidden(author.now), out);
    }
}

/// Removes the absences of a key, and the content that has lost. Every master must have observed them (rule 24).
pub fn settle(author: Author<'_>, out: &mut EffectWriter) {
    let Some(object) = author.object else { return };
    let (key, hide) = (object.key(), &object.hidden(author.now));
    let namer = Namer { author, key };
    match author.kind() {
        Some(kind) if !hide.is_nothing() || namer.is_divided() => {
            namer.proceed((kind, Touch::Parts), hide, false, out);
        }
        None if !hide.is_nothing() => {
            namer.discard(hide, Span::NONE, out);
            namer.note_expiry(hide, out);
        }
        _ => {}
    }
    // The removal of expired content has left a new absence in their place.
    if !(hide.has_expired() && namer.leaves_absences()) {
        namer.remove_absences(out);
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

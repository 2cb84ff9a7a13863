//! Counters: strings to which numbers are added. The draft computes the sum (rule 9 of the merge model).

use super::string_at;
use crate::argument::{float, integer};
use crate::refusal::{Done, Refusal};
use tandem_merge::{Draft, Kind, Number};
use tandem_proto::{Reply, number};

/// Increments below this round to 0 in the 17 decimals of a sum.
const INVISIBLE: f64 = 5e-18;

/// `INCR key`, `DECR key`
pub(crate) fn step(key: &[u8], delta: i64, draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let sum = draft
        .add(key, Kind::String, &[], Number::Int(delta))
        .map_err(Refusal::of_string)?;
    answer_integer(sum, reply);
    Ok(())
}

/// `INCRBY key increment`
pub(crate) fn incrby(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    step(args[1], integer(args[2])?, draft, reply)
}

/// `DECRBY key decrement`
pub(crate) fn decrby(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    step(args[1], negated(args[2])?, draft, reply)
}

/// Reads a decrement as an increment.
pub(crate) fn negated(text: &[u8]) -> Result<i64, Refusal> {
    integer(text)?
        .checked_neg()
        .ok_or(Refusal::DecrementOverflow)
}

/// `INCRBYFLOAT key increment`
pub(crate) fn incrbyfloat(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    // As in Redis, the type and then the old value are checked before the increment.
    let old = string_at(draft, args[1])?;
    let value = old.as_deref().map_or(Ok(0.0), float)?;
    let delta = float(args[2])?;
    if !(value + delta).is_finite() {
        return Err(Refusal::NanOrInfinity);
    }
    let delta = exact(args[2], delta, old.as_deref());
    let sum = draft
        .add(args[1], Kind::String, &[], delta)
        .map_err(Refusal::of_string)?;
    reply.bulk(&sum.to_text());
    Ok(())
}

/// Converts an increment, given as `text` and parsed as `delta`. The result is an integer if the increment, the old
/// value and their sum all are. Such sums stay exact, as with the long doubles of Redis.
pub(crate) fn exact(text: &[u8], delta: f64, old: Option<&[u8]>) -> Number {
    // What no reply could show adds nothing, or a later `INCR` would refuse a value that reads as an integer.
    let delta = if delta.abs() < INVISIBLE { 0.0 } else { delta };
    let whole = number::parse_i64(text).or_else(|| number::whole(delta));
    let old = old.map_or(Some(0), number::parse_i64);
    match whole.zip(old) {
        Some((whole, old)) if old.checked_add(whole).is_some() => Number::Int(whole),
        _ => Number::Float(delta),
    }
}

/// Writes the sum of an integer addition.
pub(crate) fn answer_integer(sum: Number, reply: &mut Reply<'_>) {
    match sum {
        Number::Int(value) => reply.integer(value),
        // Adding an integer to an integral float yields an integral float.
        Number::Float(value) => reply.integer(value as i64),
    }
}

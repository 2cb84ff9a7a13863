//! Commands on strings and counters that need no draft.

use super::counter::{answer_integer, negated};
use crate::argument::is;
use crate::expiry::TimeForm;
use crate::single_key::One;
use tandem_merge::stamp::deadline_of_ms;
use tandem_merge::{EffectWriter, Kind, NEVER, Number, Stamp, direct};
use tandem_proto::{CommandId, Reply, number};

/// Runs a command; `None` if it needs a draft, and nothing was written then.
#[inline]
pub(crate) fn run(
    one: &One<'_>,
    id: CommandId,
    args: &[&[u8]],
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) -> Option<()> {
    use CommandId::{Decr, DecrBy, Get, Incr, IncrBy, PSetEx, Set, SetEx, SetNx, StrLen};
    match (id, args) {
        (Get, [_, _]) => get(one, reply)?,
        (StrLen, [_, _]) => {
            let value = one.seen(Kind::String).ok()?;
            let value = value.and_then(|object| object.string(one.now, one.origins));
            reply.integer(value.map_or(0, |value| value.len() as i64));
        }
        (Set, [_, key, value]) => set(one, key, value, NEVER, out, reply),
        (Set, [_, key, value, option, time]) => {
            let form = if is(option, "ex") {
                TimeForm::Seconds
            } else if is(option, "px") {
                TimeForm::Milliseconds
            } else {
                return None;
            };
            set(one, key, value, deadline(one, form, time)?, out, reply);
        }
        (SetEx, [_, key, time, value]) => {
            let deadline = deadline(one, TimeForm::Seconds, time)?;
            set(one, key, value, deadline, out, reply);
        }
        (PSetEx, [_, key, time, value]) => {
            let deadline = deadline(one, TimeForm::Milliseconds, time)?;
            set(one, key, value, deadline, out, reply);
        }
        (SetNx, [_, key, value]) => {
            let is_free = one.is_free();
            if is_free {
                direct::set_string(one.object, key, value, NEVER, one.origins, out);
            }
            reply.integer(is_free.into());
        }
        (Incr, [_, key]) => add(one, key, 1, out, reply)?,
        (Decr, [_, key]) => add(one, key, -1, out, reply)?,
        (IncrBy, [_, key, delta]) => add(one, key, number::parse_i64(delta)?, out, reply)?,
        (DecrBy, [_, key, delta]) => add(one, key, negated(delta).ok()?, out, reply)?,
        _ => return None,
    }
    Some(())
}

#[inline]
fn get(one: &One<'_>, reply: &mut Reply<'_>) -> Option<()> {
    match one.object {
        None => reply.null(),
        Some(object) => match object.string(one.now, one.origins) {
            Some(value) => reply.bulk(&value),
            None => one.is_free().then(|| reply.null())?,
        },
    }
    Some(())
}

/// The deadline that a relative time names; `None` unless it lies ahead.
fn deadline(one: &One<'_>, form: TimeForm, time: &[u8]) -> Option<Stamp> {
    let end_ms = form.moment_ahead_ms(time, one.present, "").ok()?;
    let deadline = deadline_of_ms(u64::try_from(end_ms).ok()?);
    (deadline >= one.now).then_some(deadline)
}

#[inline]
fn set(
    one: &One<'_>,
    key: &[u8],
    value: &[u8],
    deadline: Stamp,
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) {
    direct::set_string(one.object, key, value, deadline, one.origins, out);
    reply.ok();
}

#[inline]
fn add(
    one: &One<'_>,
    key: &[u8],
    delta: i64,
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) -> Option<()> {
    answer_integer(
        one.add(key, Kind::String, &[], Number::Int(delta), out)?,
        reply,
    );
    Some(())
}

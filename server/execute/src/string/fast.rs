//! Commands on strings and counters that need no draft.

use super::counter::{answer_integer, negated};
use crate::argument::is;
use crate::expiry::TimeForm;
use crate::single_key::SingleKey;
use tandem_merge::stamp::deadline_of_ms;
use tandem_merge::{EffectWriter, Kind, NEVER, Number, Stamp, direct};
use tandem_proto::{CommandId, Reply, number};

/// Runs a command on the fast path. Returns `None`, without any output, if it needs a draft.
#[inline]
pub(crate) fn run(
    target: &SingleKey<'_>,
    id: CommandId,
    args: &[&[u8]],
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) -> Option<()> {
    use CommandId::{Decr, DecrBy, Get, Incr, IncrBy, PSetEx, Set, SetEx, SetNx, StrLen};
    match (id, args) {
        (Get, [_, _]) => get(target, reply)?,
        (StrLen, [_, _]) => {
            let value = target.object_of(Kind::String).ok()?;
            let value = value.and_then(|object| object.string(target.now, target.origins));
            reply.integer(value.map_or(0, |value| value.len() as i64));
        }
        (Set, [_, key, value]) => set(target, key, value, NEVER, out, reply),
        (Set, [_, key, value, option, time]) => {
            let form = if is(option, "ex") {
                TimeForm::Seconds
            } else if is(option, "px") {
                TimeForm::Milliseconds
            } else {
                return None;
            };
            set(
                target,
                key,
                value,
                deadline(target, form, time)?,
                out,
                reply,
            );
        }
        (SetEx, [_, key, time, value]) => {
            let deadline = deadline(target, TimeForm::Seconds, time)?;
            set(target, key, value, deadline, out, reply);
        }
        (PSetEx, [_, key, time, value]) => {
            let deadline = deadline(target, TimeForm::Milliseconds, time)?;
            set(target, key, value, deadline, out, reply);
        }
        (SetNx, [_, key, value]) => {
            let is_free = target.is_free();
            if is_free {
                direct::set_string(target.author(), key, value, NEVER, out);
            }
            reply.integer(is_free.into());
        }
        (Incr, [_, key]) => add(target, key, 1, out, reply)?,
        (Decr, [_, key]) => add(target, key, -1, out, reply)?,
        (IncrBy, [_, key, delta]) => add(target, key, number::parse_i64(delta)?, out, reply)?,
        (DecrBy, [_, key, delta]) => add(target, key, negated(delta).ok()?, out, reply)?,
        _ => return None,
    }
    Some(())
}

#[inline]
fn get(target: &SingleKey<'_>, reply: &mut Reply<'_>) -> Option<()> {
    match target.object {
        None => reply.null(),
        Some(object) => match object.string(target.now, target.origins) {
            Some(value) => reply.bulk(&value),
            None => target.is_free().then(|| reply.null())?,
        },
    }
    Some(())
}

/// Returns the deadline for a relative time, or `None` unless it is in the future.
fn deadline(target: &SingleKey<'_>, form: TimeForm, time: &[u8]) -> Option<Stamp> {
    let end_ms = form.positive_moment_ms(time, target.present, "").ok()?;
    let deadline = deadline_of_ms(u64::try_from(end_ms).ok()?);
    (deadline >= target.now).then_some(deadline)
}

#[inline]
fn set(
    target: &SingleKey<'_>,
    key: &[u8],
    value: &[u8],
    deadline: Stamp,
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) {
    direct::set_string(target.author(), key, value, deadline, out);
    reply.ok();
}

#[inline]
fn add(
    target: &SingleKey<'_>,
    key: &[u8],
    delta: i64,
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) -> Option<()> {
    answer_integer(
        target.add(key, Kind::String, &[], Number::Int(delta), out)?,
        reply,
    );
    Some(())
}

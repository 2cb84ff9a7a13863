//! The expiry of fields: the families of HEXPIRE and HTTL, HPERSIST and HSETEX.

use crate::argument::{integer, integer_from, is};
use crate::collection::holds;
use crate::expiry::conditions::Conditions;
use crate::expiry::{Present, TimeForm, TimeLeft, is_due, ttl_reply};
use crate::refusal::{Done, Refusal};
use crate::string::set::time_form;
use tandem_merge::stamp::{deadline_of_ms, ms_of};
use tandem_merge::{Draft, Kind, NEVER};
use tandem_proto::Reply;

/// Latest expiry in Unix milliseconds (`HFE_MAX_ABS_TIME_MSEC` in Redis).
const EXPIRY_MS_MAX: u64 = (1 << 46) - 1;

/// Reply codes for a field.
const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;
const UNCHANGED: i64 = 0;
const CHANGED: i64 = 1;
const DELETED: i64 = 2;

const INVALID_COUNT: &str = "Number of fields must be a positive integer";

/// Reads `FIELDS numfields field...`.
fn parse_fields<'r, 'a>(
    args: &'r [&'a [u8]],
    invalid_count: &'static str,
) -> Result<&'r [&'a [u8]], Refusal> {
    let text = match args {
        [word, count, fields @ ..] if is(word, "fields") => {
            if integer_from(1, count, invalid_count)? == fields.len() {
                return Ok(fields);
            }
            "The `numfields` parameter must match the number of arguments"
        }
        _ => "Mandatory argument FIELDS is missing or not at the right position",
    };
    Err(Refusal::Message(text))
}

fn parse_time(
    text: &[u8],
    form: TimeForm,
    present: Present,
    command: &'static str,
) -> Result<i64, Refusal> {
    if integer(text)? < 0 {
        return Err(Refusal::Message("invalid expire time, must be >= 0"));
    }
    let end_ms = form.moment_ms(text, present, command)?.max(0);
    let is_valid = present.unix_ms(end_ms as u64) <= EXPIRY_MS_MAX;
    is_valid
        .then_some(end_ms)
        .ok_or(Refusal::ExpireTime(command))
}

/// Writes a reply code for each field. `answer` is called for the existing fields, with their expiry.
fn for_each(
    (key, fields): (&[u8], &[&[u8]]),
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
    answer: impl Fn(&mut Draft<'_>, &[u8], Option<u64>) -> i64,
) {
    reply.array(fields.len());
    for field in fields {
        let exists = draft.element(key, Kind::Hash, field).is_some();
        let end_ms = draft.field_deadline(key, field).map(ms_of);
        reply.integer(if exists {
            answer(draft, field, end_ms)
        } else {
            NO_FIELD
        });
    }
}

fn expire_at(draft: &mut Draft<'_>, key: &[u8], field: &[u8], end_ms: i64) -> i64 {
    if is_due(end_ms, draft.now()) {
        draft.remove(key, Kind::Hash, field);
        return DELETED;
    }
    draft.expire_field(key, field, deadline_of_ms(end_ms as u64));
    CHANGED
}

/// `HEXPIRE key seconds [NX | XX | GT | LT] FIELDS numfields field...` and its relatives.
pub(super) fn hexpire(
    args: &[&[u8]],
    (form, command): (TimeForm, &'static str),
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let key = args[1];
    holds(draft, key, Kind::Hash)?;
    let end_ms = parse_time(args[2], form, present, command)?;
    let (conditions, rest) = match Conditions::parse(&args[3..4]) {
        Ok(conditions) => (conditions?, &args[4..]),
        Err(_) => (Conditions::default(), &args[3..]),
    };
    let fields = parse_fields(rest, "Parameter `numFields` should be greater than 0")?;
    for_each((key, fields), draft, reply, |draft, field, old_ms| {
        if conditions.hold(old_ms, end_ms) {
            expire_at(draft, key, field, end_ms)
        } else {
            UNCHANGED
        }
    });
    Ok(())
}

/// `HTTL key FIELDS numfields field...` and its relatives.
pub(super) fn httl(
    args: &[&[u8]],
    form: TimeLeft,
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    holds(draft, args[1], Kind::Hash)?;
    let fields = parse_fields(&args[2..], INVALID_COUNT)?;
    // Unlike TTL, these commands round seconds up.
    let rounding = match form {
        TimeLeft::Seconds | TimeLeft::UnixSeconds => 499,
        TimeLeft::Milliseconds | TimeLeft::UnixMilliseconds => 0,
    };
    for_each((args[1], fields), draft, reply, |_, _, end_ms| {
        ttl_reply(true, end_ms.map(|end_ms| end_ms + rounding), form, present)
    });
    Ok(())
}

/// `HPERSIST key FIELDS numfields field...`
pub(super) fn hpersist(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    holds(draft, args[1], Kind::Hash)?;
    let fields = parse_fields(&args[2..], INVALID_COUNT)?;
    for_each((args[1], fields), draft, reply, |draft, field, end_ms| {
        if end_ms.is_none() {
            return NO_EXPIRY;
        }
        draft.expire_field(args[1], field, NEVER);
        CHANGED
    });
    Ok(())
}

/// `HSETEX key [FNX | FXX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL] FIELDS numfields (field value)...`
///
/// Redis 8 replicates HINCRBYFLOAT as this command.
pub(super) fn hsetex(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let (key, mut rest) = (args[1], &args[2..]);
    let (mut must_exist, mut end_ms, mut keeps) = (None, None, false);
    let pairs = loop {
        let has_expiry = keeps || end_ms.is_some();
        rest = match rest {
            [word, count, texts @ ..] if is(word, "fields") => {
                let count = integer_from(1, count, "invalid number of fields")?;
                match texts.as_chunks::<2>() {
                    (pairs, []) if pairs.len() == count => break pairs,
                    _ => return Err(Refusal::Arity("hsetex")),
                }
            }
            [word, tail @ ..] if must_exist.is_none() && (is(word, "fnx") || is(word, "fxx")) => {
                must_exist = Some(is(word, "fxx"));
                tail
            }
            [word, tail @ ..] if !has_expiry && is(word, "keepttl") => {
                keeps = true;
                tail
            }
            [word, time, tail @ ..] if !has_expiry && let Some(form) = time_form(word) => {
                end_ms = Some(parse_time(time, form, present, "hsetex")?);
                tail
            }
            _ => return Err(Refusal::Syntax),
        };
    };
    holds(draft, key, Kind::Hash)?;
    let mut existing = pairs
        .iter()
        .map(|[field, _]| draft.element(key, Kind::Hash, field).is_some());
    let may_write = must_exist.is_none_or(|wanted| existing.all(|exists| exists == wanted));
    for [field, value] in pairs.iter().filter(|_| may_write) {
        let kept = draft.field_deadline(key, field).filter(|_| keeps);
        draft.put(key, Kind::Hash, field, value);
        if let Some(deadline) = kept {
            draft.expire_field(key, field, deadline);
        } else if let Some(end_ms) = end_ms {
            expire_at(draft, key, field, end_ms);
        }
    }
    reply.integer(may_write.into());
    Ok(())
}

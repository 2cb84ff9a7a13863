//! The expiry of fields: the families of HEXPIRE and HTTL, HPERSIST, HSETEX and HGETEX. HGETDEL shares their syntax.

use crate::argument::{integer, integer_from, is};
use crate::collection::holds;
use crate::expiry::fields::{Owner, Request};
use crate::expiry::{ExpiryOption, Present, TimeForm, TimeLeft, is_due, ttl_reply};
use crate::refusal::{Done, Refusal};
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

/// Reads `FIELDS numfields field...`.
fn parse_fields<'r, 'a>(args: &'r [&'a [u8]]) -> Result<&'r [&'a [u8]], Refusal> {
    let text = match args {
        [word, count, fields @ ..] if is(word, "fields") => {
            let invalid = "Number of fields must be a positive integer";
            if integer_from(1, count, invalid)? == fields.len() {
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

/// Returns the time that an option of HSETEX or HGETEX gives.
fn time_of(
    request: &Request<'_, '_>,
    present: Present,
    command: &'static str,
) -> Result<Option<i64>, Refusal> {
    match request.expiry {
        Some(ExpiryOption::At(form, text)) => parse_time(text, form, present, command).map(Some),
        _ => Ok(None),
    }
}

/// Writes a reply code for each field. `answer` is called for the existing fields, with their expiry.
fn for_each(
    key: &[u8],
    fields: &[&[u8]],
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
    form: TimeForm,
    command: &'static str,
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let key = args[1];
    holds(draft, key, Kind::Hash)?;
    let end_ms = parse_time(args[2], form, present, command)?;
    let request = match Request::parse(args, Owner::Expire) {
        Ok(request) => request,
        Err(invalid) => return invalid.refuse(reply),
    };
    for_each(key, request.fields, draft, reply, |draft, field, old_ms| {
        if request.conditions.hold(old_ms, end_ms) {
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
    let fields = parse_fields(&args[2..])?;
    // Unlike TTL, these commands round seconds up.
    let rounding = match form {
        TimeLeft::Seconds | TimeLeft::UnixSeconds => 499,
        TimeLeft::Milliseconds | TimeLeft::UnixMilliseconds => 0,
    };
    for_each(args[1], fields, draft, reply, |_, _, end_ms| {
        ttl_reply(true, end_ms.map(|end_ms| end_ms + rounding), form, present)
    });
    Ok(())
}

/// `HPERSIST key FIELDS numfields field...`
pub(super) fn hpersist(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    holds(draft, args[1], Kind::Hash)?;
    let fields = parse_fields(&args[2..])?;
    for_each(args[1], fields, draft, reply, |draft, field, end_ms| {
        if end_ms.is_none() {
            return NO_EXPIRY;
        }
        draft.expire_field(args[1], field, NEVER);
        CHANGED
    });
    Ok(())
}

/// `HSETEX key [NX | XX] [FNX | FXX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]
/// FIELDS numfields (field value)...`
///
/// Redis 8 replicates HINCRBYFLOAT as this command.
pub(super) fn hsetex(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let request = match Request::parse(args, Owner::SetEx) {
        Ok(request) => request,
        Err(invalid) => return invalid.refuse(reply),
    };
    let (key, (pairs, _)) = (args[1], request.fields.as_chunks::<2>());
    let end_ms = time_of(&request, present, "hsetex")?;
    let keeps = request.expiry == Some(ExpiryOption::Keep);
    let has_key = holds(draft, key, Kind::Hash)?;
    let mut existing = pairs
        .iter()
        .map(|[field, _]| draft.element(key, Kind::Hash, field).is_some());
    let may_write = request
        .key_must_exist
        .is_none_or(|wanted| has_key == wanted)
        && (request.fields_must_exist).is_none_or(|wanted| existing.all(|exists| exists == wanted));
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

/// Writes the value of each field, and calls `change` for those that exist.
fn answer_values(
    key: &[u8],
    fields: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
    change: impl Fn(&mut Draft<'_>, &[u8]),
) {
    reply.array(fields.len());
    for field in fields {
        let Some(value) = draft.element(key, Kind::Hash, field) else {
            reply.null();
            continue;
        };
        reply.bulk(&value);
        change(draft, field);
    }
}

/// `HGETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST] FIELDS numfields field...`
pub(super) fn hgetex(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let key = args[1];
    holds(draft, key, Kind::Hash)?;
    let request = match Request::parse(args, Owner::GetEx) {
        Ok(request) => request,
        Err(invalid) => return invalid.refuse(reply),
    };
    let end_ms = time_of(&request, present, "hgetex")?;
    let persists = request.expiry == Some(ExpiryOption::Persist);
    answer_values(key, request.fields, draft, reply, |draft, field| {
        if let Some(end_ms) = end_ms {
            expire_at(draft, key, field, end_ms);
        } else if persists && draft.field_deadline(key, field).is_some() {
            draft.expire_field(key, field, NEVER);
        }
    });
    Ok(())
}

/// `HGETDEL key FIELDS numfields field...`
pub(super) fn hgetdel(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    holds(draft, args[1], Kind::Hash)?;
    let fields = parse_fields(&args[2..])?;
    answer_values(args[1], fields, draft, reply, |draft, field| {
        draft.remove(args[1], Kind::Hash, field);
    });
    Ok(())
}

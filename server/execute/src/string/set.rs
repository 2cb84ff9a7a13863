//! SET, SETEX, PSETEX and GETEX, with their expiry options and conditions.

use super::string_at;
use crate::argument::is;
use crate::expiry::{Present, TimeForm, is_due};
use crate::refusal::{Done, Refusal};
use tandem_merge::stamp::deadline_of_ms;
use tandem_merge::{Draft, Kind, NEVER};
use tandem_proto::Reply;

/// Condition under which SET writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Condition {
    /// NX: the key does not exist.
    Free,
    /// XX: the key exists.
    Exists,
}

/// Change to the key's expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ExpiryOption<'a> {
    /// No option is given.
    Absent,
    /// KEEPTTL
    Keep,
    /// PERSIST
    Persist,
    /// EX, PX, EXAT, PXAT with their argument.
    At(TimeForm, &'a [u8]),
}

/// The options of SET and of GETEX.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SetOptions<'a> {
    condition: Option<Condition>,
    returns_old: bool,
    end: ExpiryOption<'a>,
}

/// The command that a list of options belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Owner {
    Set,
    GetEx,
}

impl<'a> SetOptions<'a> {
    /// Parses options like `parseExtendedStringArgumentsOrReply` in Redis' `t_string.c`. An option may be repeated, but
    /// conflicting options are an error.
    fn parse(options: &[&'a [u8]], owner: Owner) -> Result<Self, Refusal> {
        let mut parsed = Self {
            condition: None,
            returns_old: false,
            end: ExpiryOption::Absent,
        };
        let mut rest = options.iter();
        while let Some(option) = rest.next() {
            if owner == Owner::Set && parsed.take_condition(option)? {
                continue;
            }
            let end = match time_form(option) {
                Some(form) => ExpiryOption::At(form, rest.next().ok_or(Refusal::Syntax)?),
                None if owner == Owner::Set && is(option, "keepttl") => ExpiryOption::Keep,
                None if owner == Owner::GetEx && is(option, "persist") => ExpiryOption::Persist,
                None => return Err(Refusal::Syntax),
            };
            if !parsed.end.may_become(end) {
                return Err(Refusal::Syntax);
            }
            parsed.end = end;
        }
        Ok(parsed)
    }

    /// Parses NX, XX or GET. Returns whether the option was one of them.
    fn take_condition(&mut self, option: &[u8]) -> Result<bool, Refusal> {
        let condition = if is(option, "nx") {
            Condition::Free
        } else if is(option, "xx") {
            Condition::Exists
        } else {
            self.returns_old |= is(option, "get");
            return Ok(is(option, "get"));
        };
        if self.condition.is_some_and(|other| other != condition) {
            return Err(Refusal::Syntax);
        }
        self.condition = Some(condition);
        Ok(true)
    }
}

impl ExpiryOption<'_> {
    /// Whether another expiry option may follow this one, which requires the same form.
    fn may_become(self, other: Self) -> bool {
        match (self, other) {
            (Self::Absent, _) => true,
            (Self::At(form, _), Self::At(other, _)) => form == other,
            (one, other) => one == other,
        }
    }
}

pub(crate) fn time_form(option: &[u8]) -> Option<TimeForm> {
    let forms = [
        ("ex", TimeForm::Seconds),
        ("px", TimeForm::Milliseconds),
        ("exat", TimeForm::UnixSeconds),
        ("pxat", TimeForm::UnixMilliseconds),
    ];
    forms
        .into_iter()
        .find(|(name, _)| is(option, name))
        .map(|(_, form)| form)
}

/// `SET key value [NX | XX] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`
pub(crate) fn set(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let (key, value) = (args[1], args[2]);
    let options = SetOptions::parse(&args[3..], Owner::Set)?;
    let end_ms = match options.end {
        ExpiryOption::At(form, text) => Some(form.positive_moment_ms(text, present, "set")?),
        ExpiryOption::Absent | ExpiryOption::Keep | ExpiryOption::Persist => None,
    };
    let kind = draft.kind(key);
    if options.returns_old {
        match string_at(draft, key)? {
            Some(old) => reply.bulk(&old),
            None => reply.null(),
        }
    }
    let holds = match options.condition {
        None => true,
        Some(Condition::Free) => kind.is_none(),
        Some(Condition::Exists) => kind.is_some(),
    };
    if holds {
        match end_ms {
            Some(end_ms) => set_until(key, value, end_ms, draft),
            None if options.end == ExpiryOption::Keep => {
                set_keeping_expiry(key, value, kind, draft);
            }
            None => draft.set(key, value, NEVER),
        }
    }
    if !options.returns_old {
        if holds { reply.ok() } else { reply.null() }
    }
    Ok(())
}

/// Sets a string with an expiry. An expiry in the past leaves no key.
fn set_until(key: &[u8], value: &[u8], end_ms: i64, draft: &mut Draft<'_>) {
    // In Redis a key exists through the millisecond of its expiry, and a deadline works the same way.
    match u64::try_from(end_ms) {
        Ok(end_ms) => draft.set(key, value, deadline_of_ms(end_ms)),
        Err(_) => {
            draft.delete(key);
        }
    }
}

fn set_keeping_expiry(key: &[u8], value: &[u8], kind: Option<Kind>, draft: &mut Draft<'_>) {
    if kind == Some(Kind::String) {
        draft.replace(key, value);
    } else {
        let deadline = draft.deadline(key).unwrap_or(NEVER);
        draft.set(key, value, deadline);
    }
}

/// `SETEX key seconds value`, `PSETEX key milliseconds value`
pub(crate) fn setex(
    args: &[&[u8]],
    form: TimeForm,
    command: &'static str,
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let end_ms = form.positive_moment_ms(args[2], present, command)?;
    set_until(args[1], args[3], end_ms, draft);
    reply.ok();
    Ok(())
}

/// `GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]`
pub(crate) fn getex(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let key = args[1];
    let options = SetOptions::parse(&args[2..], Owner::GetEx)?;
    let Some(value) = string_at(draft, key)? else {
        reply.null();
        return Ok(());
    };
    let end_ms = match options.end {
        ExpiryOption::At(form, text) => Some(form.positive_moment_ms(text, present, "getex")?),
        ExpiryOption::Absent | ExpiryOption::Keep | ExpiryOption::Persist => None,
    };
    reply.bulk(&value);
    drop(value);
    match end_ms {
        Some(end_ms) if is_due(end_ms, draft.now()) => {
            draft.delete(key);
        }
        Some(end_ms) => {
            draft.expire(key, deadline_of_ms(end_ms as u64));
        }
        None if options.end == ExpiryOption::Persist => {
            draft.persist(key);
        }
        None => {}
    }
    Ok(())
}

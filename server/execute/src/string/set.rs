//! SET, SETEX, PSETEX, MSETEX and GETEX, with their expiry options and conditions.

use super::compare::Comparison;
use super::{answer_string, string_at};
use crate::argument::{integer_between, is};
use crate::expiry::{ExpiryOption, Present, TimeForm, expire_at, time_form};
use crate::refusal::{Done, Refusal};
use tandem_merge::stamp::deadline_of_ms;
use tandem_merge::{Draft, Kind, NEVER};
use tandem_proto::{CommandId, Reply};

/// Condition under which SET writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Condition<'a> {
    /// NX: the key does not exist.
    Free,
    /// XX: the key exists.
    Exists,
    /// IFEQ, IFNE, IFDEQ, IFDNE with their argument.
    Value(Comparison, &'a [u8]),
}

impl Condition<'_> {
    fn holds(self, key: &[u8], draft: &Draft<'_>) -> Result<bool, Refusal> {
        match self {
            Self::Free => Ok(draft.kind(key).is_none()),
            Self::Exists => Ok(draft.kind(key).is_some()),
            Self::Value(comparison, argument) => {
                comparison.holds(string_at(draft, key)?.as_deref(), argument)
            }
        }
    }

    /// Whether another condition may follow this one, which requires the same option.
    fn may_become(self, other: Self) -> bool {
        match (self, other) {
            (Self::Value(one, _), Self::Value(other, _)) => one == other,
            (one, other) => one == other,
        }
    }
}

/// The options of SET, MSETEX and GETEX.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SetOptions<'a> {
    condition: Option<Condition<'a>>,
    returns_old: bool,
    end: Option<ExpiryOption<'a>>,
}

/// The command that a list of options belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Owner {
    Set,
    MSetEx,
    GetEx,
}

impl<'a> SetOptions<'a> {
    /// Parses options like `parseExtendedStringArgumentsOrReply` in Redis' `t_string.c`. An option may be repeated, but
    /// conflicting options are an error.
    fn parse(options: &[&'a [u8]], owner: Owner) -> Result<Self, Refusal> {
        let mut parsed = Self {
            condition: None,
            returns_old: false,
            end: None,
        };
        let mut rest = options.iter();
        while let Some(option) = rest.next() {
            if owner == Owner::Set && is(option, "get") {
                parsed.returns_old = true;
                continue;
            }
            let condition = match Comparison::parse(option) {
                Some(comparison) if owner == Owner::Set => Some(Condition::Value(
                    comparison,
                    rest.next().ok_or(Refusal::Syntax)?,
                )),
                _ if owner == Owner::GetEx => None,
                _ if is(option, "nx") => Some(Condition::Free),
                _ => is(option, "xx").then_some(Condition::Exists),
            };
            if let Some(condition) = condition {
                let earlier = parsed.condition.replace(condition);
                if earlier.is_some_and(|earlier| !earlier.may_become(condition)) {
                    return Err(Refusal::Syntax);
                }
                continue;
            }
            let end = match time_form(option) {
                Some(form) => ExpiryOption::At(form, rest.next().ok_or(Refusal::Syntax)?),
                None if owner != Owner::GetEx && is(option, "keepttl") => ExpiryOption::Keep,
                None if owner == Owner::GetEx && is(option, "persist") => ExpiryOption::Persist,
                None => return Err(Refusal::Syntax),
            };
            let earlier = parsed.end.replace(end);
            if earlier.is_some_and(|earlier| !earlier.may_become(end)) {
                return Err(Refusal::Syntax);
            }
        }
        Ok(parsed)
    }

    /// Returns the time that the expiry option gives, on the clock of the instance.
    fn end_ms(self, present: Present, command: &'static str) -> Result<Option<i64>, Refusal> {
        match self.end {
            Some(ExpiryOption::At(form, text)) => {
                form.positive_moment_ms(text, present, command).map(Some)
            }
            _ => Ok(None),
        }
    }
}

impl ExpiryOption<'_> {
    /// Whether another expiry option may follow this one, which requires the same form.
    fn may_become(self, other: Self) -> bool {
        match (self, other) {
            (Self::At(form, _), Self::At(other, _)) => form == other,
            (one, other) => one == other,
        }
    }
}

/// `SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET]
/// [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`
pub(crate) fn set(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let (key, value) = (args[1], args[2]);
    let options = SetOptions::parse(&args[3..], Owner::Set)?;
    let end_ms = options.end_ms(present, "set")?;
    let condition = options.condition;
    let holds = condition.map_or(Ok(true), |condition| condition.holds(key, draft))?;
    if options.returns_old {
        answer_string(key, draft, reply)?;
    }
    if holds {
        write(key, value, options.end, end_ms, draft);
    }
    if !options.returns_old {
        if holds { reply.ok() } else { reply.null() }
    }
    Ok(())
}

/// Returns the index of the first option of MSETEX.
fn after_pairs(args: &[&[u8]]) -> Result<usize, Refusal> {
    let count = integer_between(args[1], 1, i32::MAX.into())
        .map_err(|_| Refusal::Message("invalid numkeys value"))?;
    let end = 2 + 2 * count as usize;
    (end <= args.len())
        .then_some(end)
        .ok_or(Refusal::Message("wrong number of key-value pairs"))
}

/// `MSETEX numkeys (key value)... [NX | XX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`: all or none.
pub(crate) fn msetex(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let (head, options) = args.split_at(after_pairs(args)?);
    let (pairs, _) = head[2..].as_chunks::<2>();
    let options = SetOptions::parse(options, Owner::MSetEx)?;
    let end_ms = options.end_ms(present, "msetex")?;
    if let Some(condition) = options.condition {
        for [key, _] in pairs {
            if !condition.holds(key, draft)? {
                reply.integer(0);
                return Ok(());
            }
        }
    }
    for [key, value] in pairs {
        write(key, value, options.end, end_ms, draft);
    }
    reply.integer(1);
    Ok(())
}

/// Returns the index of the first option of a SET or MSETEX, or `None` for any other command.
fn first_option(id: CommandId, args: &[&[u8]]) -> Option<usize> {
    match id {
        CommandId::Set => Some(3),
        CommandId::MSetEx => after_pairs(args).ok(),
        _ => None,
    }
}

/// Whether a command is a valid SET or MSETEX with an expiry time.
pub fn has_expiry_time(id: CommandId, args: &[&[u8]]) -> bool {
    let options = first_option(id, args).and_then(|at| args.get(at..));
    let options = options.and_then(|options| SetOptions::parse(options, Owner::Set).ok());
    options.is_some_and(|options| matches!(options.end, Some(ExpiryOption::At(..))))
}

/// Removes the conditions from a SET or MSETEX. Any other command stays as it is.
pub fn remove_conditions(id: CommandId, args: &mut Vec<&[u8]>) {
    let mut at = first_option(id, args).unwrap_or(args.len());
    while let Some(option) = args.get(at) {
        if is(option, "nx") || is(option, "xx") {
            args.remove(at);
        } else if Comparison::parse(option).is_some() && at + 1 < args.len() {
            args.drain(at..at + 2);
        } else {
            at += 1;
        }
    }
}

/// Sets a string as its expiry option says. `end_ms` is the time of that option.
fn write(
    key: &[u8],
    value: &[u8],
    end: Option<ExpiryOption<'_>>,
    end_ms: Option<i64>,
    draft: &mut Draft<'_>,
) {
    match end_ms {
        Some(end_ms) => set_until(key, value, end_ms, draft),
        None if end == Some(ExpiryOption::Keep) => set_keeping_expiry(key, value, draft),
        None => draft.set(key, value, NEVER),
    }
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

fn set_keeping_expiry(key: &[u8], value: &[u8], draft: &mut Draft<'_>) {
    if draft.kind(key) == Some(Kind::String) {
        draft.set_keeping_ttl(key, value);
    } else {
        let deadline = draft.deadline(key).unwrap_or(NEVER);
        draft.set(key, value, deadline);
    }
}

/// `SETEX key seconds value`, `PSETEX key milliseconds value`, `PKSETEXAT key unix-time-seconds value`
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
    let end_ms = options.end_ms(present, "getex")?;
    reply.bulk(&value);
    drop(value);
    if let Some(end_ms) = end_ms {
        expire_at(key, end_ms, draft);
    } else if options.end == Some(ExpiryOption::Persist) {
        draft.persist(key);
    }
    Ok(())
}

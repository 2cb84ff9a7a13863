//! The options IDMP and IDMPAUTO of XADD, and the commands XCFGSET and XIDMPRECORD.

use super::id::StreamId;
use super::producers::{Limit, Receipt, digest, forget_all};
use super::source::Source;
use super::view::Stream;
use crate::argument::{integer, is};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use std::borrow::Cow;
use tandem_merge::Draft;
use tandem_proto::Reply;

/// `IDMPAUTO producer-id | IDMP producer-id idempotent-id`
#[derive(Debug, Clone, Copy)]
pub(super) struct Idempotence<'a> {
    pub(super) producer: &'a [u8],
    /// The idempotent id, or `None` if it is derived from the content.
    message: Option<&'a [u8]>,
}

impl<'a> Idempotence<'a> {
    /// Parses the option into `found`, and returns the number of arguments that it consumed, or 0 for another option.
    pub(super) fn take(found: &mut Option<Self>, args: &[&'a [u8]]) -> Result<usize, Refusal> {
        let (producer, message, taken) = match *args {
            [word, producer, ..] if is(word, "idmpauto") => (producer, None, 2),
            [word, producer, message, ..] if is(word, "idmp") => (producer, Some(message), 3),
            _ => return Ok(0),
        };
        Err(Refusal::Message(match (producer, message) {
            _ if found.is_some() => "syntax error, IDMP/IDMPAUTO specified multiple times",
            ([], None) => "syntax error, IDMPAUTO requires a non-empty producer ID",
            ([], Some(_)) => "syntax error, IDMP requires a non-empty producer ID",
            (_, Some([])) => "syntax error, IDMP requires a non-empty idempotent ID",
            _ => {
                *found = Some(Self { producer, message });
                return Ok(taken);
            }
        }))
    }

    /// Returns the idempotent id of a message with these fields and values.
    pub(super) fn message(self, fields: &[&[u8]]) -> Cow<'a, [u8]> {
        self.message
            .map_or_else(|| digest(fields).to_vec().into(), Cow::Borrowed)
    }
}

/// The option of each of [`Limit::ALL`], and the errors for a repeated option and for a value out of range.
const OPTIONS: [(&str, &str, &str); 2] = [
    (
        "idmp-duration",
        "IDMP-DURATION specified multiple times",
        "IDMP-DURATION must be between 1 and 86400 seconds",
    ),
    (
        "idmp-maxsize",
        "IDMP-MAXSIZE specified multiple times",
        "IDMP-MAXSIZE must be between 1 and 10000 entries",
    ),
];

/// `XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]`
pub(super) fn xcfgset(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let key = args[1];
    let before = {
        let stream = Stream::open_existing(draft, key)?;
        Limit::ALL.map(|limit| stream.limit(limit))
    };
    if args.len() == 2 {
        return Err(Refusal::Message("At least one parameter must be specified"));
    }
    let mut wanted = [None; 2];
    for option in args[2..].chunks(2) {
        let at = OPTIONS.iter().position(|(name, ..)| is(option[0], name));
        let (Some(at), [_, value]) = (at, option) else {
            return Err(Refusal::Syntax);
        };
        let (_, repeated, out_of_range) = OPTIONS[at];
        if wanted[at].is_some() {
            return Err(Refusal::Message(repeated));
        }
        let value = u64::try_from(integer(value)?).ok();
        let value = value.filter(|value| Limit::ALL[at].allows(*value));
        wanted[at] = Some(value.ok_or(Refusal::Message(out_of_range))?);
    }
    for ((limit, before), wanted) in Limit::ALL.into_iter().zip(before).zip(wanted) {
        let Some(value) = wanted else { continue };
        if value != before {
            forget_all(key, draft)?;
        }
        if value != before || env.concurrency.records_repeated_writes() {
            limit.write(key, value, draft);
        }
    }
    reply.ok();
    Ok(())
}

/// `XIDMPRECORD key producer-id idempotent-id id`
pub(super) fn xidmprecord(
    source: Source,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (key, producer, message) = (args[1], args[2], args[3]);
    let id = StreamId::parse(args[4], 0)?;
    if producer.is_empty() {
        return Err(Refusal::Message("producer ID must be non-empty"));
    }
    if message.is_empty() {
        return Err(Refusal::Message("idempotent ID must be non-empty"));
    }
    let known = {
        let stream = Stream::open_existing(draft, key)?;
        if stream.entry(id).is_none() {
            return Err(Refusal::Message("No such message in stream"));
        }
        stream.added_as(producer, message, env.wall_ms)
    };
    match known.filter(|_| source == Source::Client) {
        Some(known) if known == id => {}
        Some(_) => {
            return Err(Refusal::Message(
                "IID already exists for this producer with a different stream ID",
            ));
        }
        None => {
            let receipt = Receipt {
                producer,
                message,
                id,
            };
            receipt.issue(key, draft, env)?;
        }
    }
    reply.ok();
    Ok(())
}

//! DUMP and RESTORE: what a key holds in the format of Redis' RDB files, so that it can move between
//! Redis and Tandem.
//!
//! ```text
//! type  content                             version  checksum
//! 0     "hello"                             2 bytes  8 bytes
//! 2     3 "a" "b" "c"
//! ```
//! Written are only the plain types 0 to 5, which every Redis since 4.0 reads. Redis itself writes
//! packed forms: `dump/packed.rs`.

mod checksum;
mod footer;
mod length;
pub(crate) mod libraries;
mod packed;
mod read;
mod reader;

use crate::argument::{integer, is};
use crate::expiry::{Present, TimeForm, has_come};
use crate::refusal::{Done, Refusal};
use length::{put_length, put_string};
use read::Content;
use reader::Room;
use tandem_merge::record::{RECORD_BYTES_MAX, TooLarge};
use tandem_merge::stamp::deadline_of_ms;
use tandem_merge::{Draft, Kind, NEVER, Side};
use tandem_proto::Reply;

/// `DUMP key`
pub(crate) fn dump(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let Some(kind) = draft.kind(args[1]) else {
        reply.null();
        return Ok(());
    };
    let number = match kind {
        Kind::String => 0,
        Kind::List => 1,
        Kind::Set => 2,
        Kind::Hash => 4,
        Kind::Zset => 5,
        Kind::Stream => {
            return Err(Refusal::Message(
                "DUMP does not support streams; use COPY or XRANGE",
            ));
        }
    };
    let mut out = vec![number];
    if kind == Kind::String {
        put_string(&draft.string(args[1]).unwrap_or_default(), &mut out);
    } else {
        put_length(draft.element_count(args[1], kind), &mut out);
        for (name, value) in draft.elements(args[1], kind) {
            if kind != Kind::List {
                put_string(name, &mut out);
            }
            match kind {
                Kind::List | Kind::Hash => put_string(&value, &mut out),
                // A score is eight bytes here as there.
                Kind::Zset => out.extend_from_slice(&value),
                Kind::Set | Kind::String | Kind::Stream => {}
            }
        }
    }
    footer::put(&mut out);
    reply.bulk(&out);
    Ok(())
}

/// Options of RESTORE.
#[derive(Debug, Default)]
struct Options {
    replaces: bool,
    /// ABSTTL: the TTL is a Unix time.
    is_absolute: bool,
}

impl Options {
    /// Reads `[REPLACE] [ABSTTL] [IDLETIME seconds | FREQ frequency]`; the last two have no effect.
    fn parse(mut rest: &[&[u8]]) -> Result<Self, Refusal> {
        let mut options = Self::default();
        let (mut has_idle, mut has_frequency) = (false, false);
        while let [option, tail @ ..] = rest {
            rest = match tail {
                _ if is(option, "replace") => {
                    options.replaces = true;
                    tail
                }
                _ if is(option, "absttl") => {
                    options.is_absolute = true;
                    tail
                }
                [seconds, tail @ ..] if is(option, "idletime") && !has_frequency => {
                    has_idle = true;
                    if integer(seconds)? < 0 {
                        return Err(Refusal::Message("Invalid IDLETIME value, must be >= 0"));
                    }
                    tail
                }
                [frequency, tail @ ..] if is(option, "freq") && !has_idle => {
                    has_frequency = true;
                    if !(0..=255).contains(&integer(frequency)?) {
                        let text = "Invalid FREQ value, must be >= 0 and <= 255";
                        return Err(Refusal::Message(text));
                    }
                    tail
                }
                _ => return Err(Refusal::Syntax),
            };
        }
        Ok(options)
    }
}

/// `RESTORE key ttl content [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]`
pub(crate) fn restore(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let (key, ttl, payload) = (args[1], args[2], args[3]);
    let options = Options::parse(&args[4..])?;
    if !options.replaces && draft.kind(key).is_some() {
        return Err(Refusal::Busy);
    }
    let end_ms = match integer(ttl)? {
        0 => None,
        ..0 => return Err(Refusal::Message("Invalid TTL value, must be >= 0")),
        _ if options.is_absolute => Some(TimeForm::UnixMilliseconds),
        _ => Some(TimeForm::Milliseconds),
    };
    let end_ms = end_ms.map(|form| form.moment_ms(ttl, present, "restore"));
    let end_ms = end_ms.transpose()?;
    let content = read_payload(payload)?;
    draft.delete(key);
    if end_ms.is_none_or(|end_ms| !has_come(end_ms, present)) {
        let deadline = end_ms.map_or(NEVER, |end_ms| deadline_of_ms(end_ms as u64));
        write(key, content, deadline, draft);
    }
    reply.ok();
    Ok(())
}

fn read_payload(payload: &[u8]) -> Result<Content, Refusal> {
    let content = footer::split(payload).ok_or(Refusal::Message(footer::DAMAGED))?;
    let room = Room::new();
    let content = Content::read(content, &room).filter(|content| !content.is_empty());
    content.ok_or_else(|| {
        if room.is_exceeded() {
            let bytes = RECORD_BYTES_MAX + 1;
            Refusal::TooLarge(TooLarge { bytes })
        } else {
            Refusal::Message("Bad data format")
        }
    })
}

fn write(key: &[u8], content: Content, deadline: u64, draft: &mut Draft<'_>) {
    match content {
        Content::String(value) => return draft.set(key, &value, deadline),
        Content::List(values) => {
            for value in values {
                draft.push(key, Side::Right, &value);
            }
        }
        Content::Named(kind, elements) => {
            for (name, value) in elements {
                draft.put(key, kind, &name, &value);
            }
        }
    }
    if deadline != NEVER {
        draft.expire(key, deadline);
    }
}

#[cfg(test)]
mod tests;

//! DUMP and RESTORE, which move values between Redis and Tandem in the format of RDB files.
//!
//! ```text
//! type  content                             version  checksum
//! 0     "hello"                             2 bytes  8 bytes
//! 2     3 "a" "b" "c"
//! ```
//! DUMP writes the oldest encoding that can hold the value. RESTORE and `dump/file.rs` read all encodings.

pub(crate) mod encode;
pub(crate) mod file;
mod footer;
pub(crate) mod libraries;
mod numbering;
pub(crate) mod piece;
mod stream;
mod template;
mod value;

use crate::argument::{integer, is};
use crate::bloom;
use crate::dump::encode::{Dialect, Value};
use crate::env::Env;
use crate::expiry::{Present, TimeForm, is_due};
use crate::redis::rdb::reader::{RdbError, Reader};
use crate::refusal::{Done, Refusal};
use footer::Content;
use piece::Piece;
use tandem_merge::record::{ELEMENT_BYTES_MIN, RECORD_BYTES_MAX, TooLarge};
use tandem_merge::stamp::deadline_of_ms;
use tandem_merge::{Draft, Kind, NEVER};
use tandem_proto::Reply;
use template::Templates;

/// `DUMP key`
pub(crate) fn dump(
    args: &[&[u8]],
    draft: &Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    // An empty filter of any size takes no memory, but its dump would.
    if draft.kind(args[1]) == Some(Kind::Bloom)
        && bloom::rdb::size(draft, args[1]) > RECORD_BYTES_MAX as u64
    {
        return Err(Refusal::Message(
            "the filter is too large for DUMP; use BF.SCANDUMP",
        ));
    }
    match payload(draft, args[1], present, Dialect::Latest) {
        Some(payload) => reply.bulk(&payload),
        None => reply.null(),
    }
    Ok(())
}

/// Returns the dump of a key, if it exists.
pub(crate) fn payload(
    draft: &Draft<'_>,
    key: &[u8],
    present: Present,
    dialect: Dialect,
) -> Option<Vec<u8>> {
    let deadlines = draft.field_deadlines(key).into_iter().map(|(_, at)| at);
    let value = Value {
        draft,
        key,
        kind: draft.kind(key)?,
        earliest: deadlines.min().unwrap_or(NEVER),
        present,
        dialect,
    };
    let (number, version) = value.encoding();
    let mut out = vec![number];
    value.write(&mut out);
    footer::put(version, &mut out);
    Some(out)
}

/// Options of RESTORE.
#[derive(Debug, Default)]
struct RestoreOptions {
    replaces: bool,
    /// ABSTTL: the TTL is a Unix time.
    is_absolute: bool,
}

impl RestoreOptions {
    /// Reads `[REPLACE] [ABSTTL] [IDLETIME seconds | FREQ frequency]`. The node applies the last two.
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
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (key, ttl, payload) = (args[1], args[2], args[3]);
    let options = RestoreOptions::parse(&args[4..])?;
    if !options.replaces && draft.kind(key).is_some() {
        return Err(Refusal::Busy);
    }
    let end_ms = match integer(ttl)? {
        0 => None,
        ..0 => return Err(Refusal::Message("Invalid TTL value, must be >= 0")),
        _ if options.is_absolute => Some(TimeForm::UnixMilliseconds),
        _ => Some(TimeForm::Milliseconds),
    };
    let end_ms = end_ms.map(|form| form.moment_ms(ttl, env.present(), "restore"));
    let end_ms = end_ms.transpose()?;
    let content = check_payload(payload)?;
    draft.delete(key);
    if end_ms.is_none_or(|end_ms| !is_due(end_ms, draft.now())) {
        read_content(content, &mut |piece| {
            piece.write(key, draft, env);
            Ok(())
        })?;
        if let Some(end_ms) = end_ms {
            draft.expire(key, deadline_of_ms(end_ms as u64));
        }
    }
    reply.ok();
    Ok(())
}

const BAD_FORMAT: Refusal = Refusal::Message("Bad data format");

/// Returns the content of a payload if it is valid and fits in a record. The pieces are discarded, because a small
/// payload can decompress to more than the available memory.
fn check_payload(payload: &[u8]) -> Result<Content<'_>, Refusal> {
    let content = footer::split(payload).ok_or(Refusal::Message(footer::DAMAGED))?;
    let mut bytes = 0;
    read_content(content, &mut |piece| {
        bytes += piece.bytes().max(ELEMENT_BYTES_MIN);
        (bytes <= RECORD_BYTES_MAX)
            .then_some(())
            .ok_or(RdbError::TooLarge(bytes))
    })?;
    (bytes > 0).then_some(content).ok_or(BAD_FORMAT)
}

fn read_content(content: Content<'_>, take: &mut dyn FnMut(Piece) -> Result<(), RdbError>) -> Done {
    let mut reader = Reader::new(content.bytes);
    let read = file::next_code(&mut reader, content.numbering).and_then(|number| {
        value::read(
            &mut reader,
            number,
            content.numbering,
            &Templates::default(),
            take,
        )
    });
    match read {
        Ok(()) if reader.input.is_empty() => Ok(()),
        Err(RdbError::TooLarge(bytes)) => Err(Refusal::TooLarge(TooLarge { bytes })),
        _ => Err(BAD_FORMAT),
    }
}

#[cfg(test)]
mod tests;

//! XNACK, which takes pending entries from their consumers so that others can claim them at once.

use super::id::StreamId;
use super::layout::{FieldReader, FieldWriter, GroupRef, Name};
use super::pending::{DELIVERIES_MAX, Pending};
use super::refuse;
use super::view::Stream;
use crate::argument::{integer, integer_from, is, keyword};
use crate::refusal::{Done, Refusal};
use tandem_merge::{Draft, Kind};
use tandem_proto::Reply;

/// The effect on the number of deliveries.
#[derive(Debug, Clone, Copy)]
enum Deliveries {
    /// SILENT
    Decrement,
    /// FAIL
    Keep,
    /// FATAL or RETRYCOUNT
    Set(u64),
}

impl Deliveries {
    fn parse(mode: &[u8]) -> Result<Self, Refusal> {
        let modes = [
            ("silent", Self::Decrement),
            ("fail", Self::Keep),
            ("fatal", Self::Set(DELIVERIES_MAX)),
        ];
        let refusal = Refusal::Message("mode must be SILENT, FAIL, or FATAL");
        keyword(mode, modes).ok_or(refusal)
    }

    fn after(self, count: u64) -> u64 {
        match self {
            Self::Decrement => count.saturating_sub(1),
            Self::Keep => count,
            Self::Set(count) => count,
        }
    }
}

/// Makes an entry pending without a consumer, behind those that were released earlier.
pub(super) fn release(
    group: GroupRef<'_>,
    id: StreamId,
    count: u64,
    before: Option<&Pending>,
    draft: &mut Draft<'_>,
) {
    let (key, name) = (group.key, Name::releases(group.name));
    let number =
        FieldReader::of(Stream::of(draft, key).value(&name).unwrap_or_default()).number() + 1;
    let value = FieldWriter::default().number(number);
    draft.put(key, Kind::Stream, &name, &value.0);
    let pending = Pending {
        release: Some(number),
        ..Pending::delivered(&[], 0, count)
    };
    pending.write(group, id, before, draft);
}

/// `XNACK key group (SILENT | FAIL | FATAL) IDS numids id... [RETRYCOUNT count] [FORCE]`
pub(super) fn xnack(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let group = GroupRef::new(args[1], args[2]);
    if !Stream::open(draft, group.key)?.has_group(group.name) {
        refuse::no_group(group, "", reply);
        return Ok(());
    }
    let (mut deliveries, mut ids, mut forces) = (Deliveries::parse(args[3])?, None, false);
    let mut rest = &args[4..];
    while let [word, tail @ ..] = rest {
        rest = match tail {
            [count, tail @ ..] if is(word, "ids") => {
                let count = integer_from(1, count, "numids must be a positive integer")?;
                let split = tail.split_at_checked(count);
                let (listed, tail) =
                    split.ok_or(Refusal::Message("number of IDs doesn't match numids"))?;
                ids = Some(listed);
                tail
            }
            [count, tail @ ..] if is(word, "retrycount") => {
                let negative = Refusal::Message("Invalid RETRYCOUNT value, must be >= 0");
                deliveries = Deliveries::Set(integer(count)?.try_into().map_err(|_| negative)?);
                tail
            }
            _ if is(word, "force") => {
                forces = true;
                tail
            }
            _ => {
                let word = String::from_utf8_lossy(word);
                reply.error_display(format_args!("ERR Unrecognized XNACK option '{word}'"));
                return Ok(());
            }
        };
    }
    let ids = ids.ok_or(Refusal::Message("syntax error, expected IDS keyword"))?;
    let mut released = 0;
    for id in StreamId::parse_all(ids)? {
        let (before, exists) = {
            let stream = Stream::open(draft, group.key)?;
            (stream.pending(group.name, id), stream.entry(id).is_some())
        };
        if before.is_some() || forces && exists {
            let count = deliveries.after(before.as_ref().map_or(0, |before| before.count));
            release(group, id, count, before.as_ref(), draft);
            released += 1;
        }
    }
    reply.integer(released);
    Ok(())
}

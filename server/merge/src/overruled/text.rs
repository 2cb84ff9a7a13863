//! The elements that hold a client's values, and their names and values as that client knows them. The layout of
//! streams is that of `stream/layout.rs` in `execute`.

use crate::cell::counter::Entry;
use crate::codec::Reader;
use crate::document::{self, Content, Form, Part};
use crate::effect::{Kind, Number};
use crate::object::score;
use crate::stamp::{NEVER, Stamp, ms_of};
use std::borrow::Cow;
use tandem_proto::number::shortest;

const STREAM_ENTRY: u8 = 0;

/// Whether an element has a client's value, of which only one of several concurrent writes stays.
#[inline]
pub(super) fn is_contestable(kind: Kind, name: &[u8]) -> bool {
    match kind {
        Kind::Hash | Kind::Zset | Kind::List => true,
        Kind::String => name.is_empty(),
        Kind::Stream => name.first() == Some(&STREAM_ENTRY),
        Kind::Json => document::has_content(name),
        Kind::Set | Kind::FieldExpiry | Kind::Bloom => false,
    }
}

/// Whether the elements of a type can be counters as well as text.
pub(super) fn can_hide_increments(kind: Kind) -> bool {
    matches!(kind, Kind::String | Kind::Hash | Kind::Json)
}

/// Whether a value of a document only accompanies a change, and no client has written it.
pub(super) fn is_repeated(kind: Kind, value: &[u8]) -> bool {
    kind == Kind::Json && matches!(Content::decode(value).form, Form::Earlier | Form::Unpacked)
}

/// Returns the field, member or id. Elements of lists and arrays have none, because indexes differ between instances.
pub(super) fn field(kind: Kind, name: &[u8]) -> Option<Cow<'_, [u8]>> {
    match kind {
        Kind::Hash | Kind::Set | Kind::Zset => Some(Cow::Borrowed(name)),
        Kind::Stream => {
            let id = u128::from_be_bytes(*name.last_chunk::<16>()?);
            Some(Cow::Owned(
                format!("{}-{}", id >> 64, id as u64).into_bytes(),
            ))
        }
        Kind::Json => {
            let (_, part, label) = document::split_name(name)?;
            (part == Part::Members as u8).then_some(Cow::Borrowed(label))
        }
        Kind::String | Kind::List | Kind::FieldExpiry | Kind::Bloom => None,
    }
}

/// Returns a stored value as text.
pub(super) fn value(kind: Kind, stored: &[u8]) -> Cow<'_, [u8]> {
    match kind {
        Kind::Zset => Cow::Owned(shortest(score(stored)).into_bytes()),
        Kind::Stream => entry(stored).map_or(Cow::Borrowed(stored), Cow::Owned),
        Kind::Json => Cow::Borrowed(match Content::decode(stored).body {
            [b'{', 0, ..] => &b"{...}"[..],
            [b'[', 0, ..] => &b"[...]"[..],
            body => body,
        }),
        _ => Cow::Borrowed(stored),
    }
}

/// Returns the fields and values of a stream's entry, separated by spaces.
fn entry(stored: &[u8]) -> Option<Vec<u8>> {
    let mut reader = Reader::new(stored);
    reader.varint("writer").ok()?;
    reader.varint("number").ok()?;
    let mut text = Vec::new();
    while !reader.is_empty() {
        text.extend_from_slice(reader.prefixed("text").ok()?);
        text.push(b' ');
    }
    text.pop();
    Some(text)
}

/// Returns a deadline in Unix milliseconds, or `never`.
pub(super) fn expiry(deadline: Stamp) -> String {
    if ms_of(deadline) == ms_of(NEVER) {
        "never".to_owned()
    } else {
        ms_of(deadline).to_string()
    }
}

/// Returns the part of a contribution that no removal has taken, with its sign.
pub(super) fn increment(entry: &Entry) -> String {
    match (entry.sum, entry.removed_sum) {
        (Number::Int(sum), Number::Int(removed)) => {
            format!("{:+}", i128::from(sum) - i128::from(removed))
        }
        (sum, removed) => {
            let left = sum.checked_add(Number::Float(-removed.as_float()));
            format!("{:+}", left.unwrap_or(sum).as_float())
        }
    }
}

//! Code that all collection types share.

use crate::refusal::Refusal;
use std::ops::Range;
use tandem_merge::{Draft, Kind, score};
use tandem_proto::Reply;

/// A type that holds elements by name, as the commands see it that all such types have.
#[derive(Debug)]
pub(crate) struct Collection {
    /// The type.
    pub(crate) kind: Kind,
    /// Most elements that Redis keeps in one piece (`*-max-listpack-entries`).
    pub(crate) listpack_entries: usize,
    /// Most bytes of a name or value there (`*-max-listpack-value`).
    pub(crate) listpack_bytes: usize,
    /// The values of its elements.
    pub(crate) values: Values,
}

/// Type of the values of a collection's elements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Values {
    /// None.
    None,
    /// Byte strings.
    Bytes,
    /// Scores.
    Scores,
}

impl Values {
    /// Writes the value of an element; nothing where there are none.
    pub(crate) fn write(self, value: &[u8], reply: &mut Reply<'_>) {
        match self {
            Self::None => {}
            Self::Bytes => reply.bulk(value),
            Self::Scores => reply.double(score(value)),
        }
    }
}

/// Whether a key holds this type; refuses a key of another one.
pub(crate) fn holds(draft: &Draft<'_>, key: &[u8], kind: Kind) -> Result<bool, Refusal> {
    match draft.kind(key) {
        None => Ok(false),
        Some(shown) if shown == kind => Ok(true),
        Some(_) => Err(Refusal::WrongType),
    }
}

impl Collection {
    /// Whether a key holds a collection that Redis would keep in one piece.
    pub(crate) fn is_listpack(&self, draft: &Draft<'_>, key: &[u8]) -> bool {
        let fits = |bytes: &[u8]| bytes.len() <= self.listpack_bytes;
        draft.element_count(key, self.kind) <= self.listpack_entries
            && draft
                .elements(key, self.kind)
                .all(|(name, value)| fits(name) && fits(&value))
    }
}

/// The indexes from `start` to `stop`, both inclusive, among `count` elements. Negative ones count from
/// the end: -1 is the last.
pub(crate) fn indexes(start: i64, stop: i64, count: usize) -> Range<usize> {
    let count = count as i64;
    let from_front = |at: i64| if at < 0 { at.saturating_add(count) } else { at };
    let (start, end) = (
        from_front(start).max(0),
        from_front(stop).min(count - 1) + 1,
    );
    if start < end {
        start as usize..end as usize
    } else {
        0..0
    }
}

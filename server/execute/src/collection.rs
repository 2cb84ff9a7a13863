//! Code that all collection types share.

use crate::refusal::Refusal;
use std::ops::Range;
use tandem_merge::{Draft, Kind, score};
use tandem_proto::Reply;

/// Description of a hash, set or sorted set, for the commands that these types have in common.
#[derive(Debug)]
pub(crate) struct Collection {
    pub(crate) kind: Kind,
    /// Most elements that Redis stores in a listpack (`*-max-listpack-entries`).
    pub(crate) listpack_entries: usize,
    /// Longest name or value that Redis stores in a listpack (`*-max-listpack-value`).
    pub(crate) listpack_bytes: usize,
    pub(crate) values: Values,
}

/// Type of the values of a collection's elements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Values {
    /// Elements have only names, as in a set.
    None,
    /// Byte strings, as in a hash.
    Bytes,
    /// Scores, as in a sorted set.
    Scores,
}

impl Values {
    /// Writes the value of an element, if the type has values.
    pub(crate) fn write(self, value: &[u8], reply: &mut Reply<'_>) {
        match self {
            Self::None => {}
            Self::Bytes => reply.bulk(value),
            Self::Scores => reply.double(score(value)),
        }
    }
}

/// Whether the key exists. Fails if it has another type.
pub(crate) fn holds(draft: &Draft<'_>, key: &[u8], kind: Kind) -> Result<bool, Refusal> {
    match draft.kind(key) {
        None => Ok(false),
        Some(shown) if shown == kind => Ok(true),
        Some(_) => Err(Refusal::WrongType),
    }
}

impl Collection {
    /// Whether Redis would store this collection as a listpack.
    pub(crate) fn is_listpack(&self, draft: &Draft<'_>, key: &[u8]) -> bool {
        let fits = |bytes: &[u8]| bytes.len() <= self.listpack_bytes;
        draft.element_count(key, self.kind) <= self.listpack_entries
            && draft
                .elements(key, self.kind)
                .all(|(name, value)| fits(name) && fits(&value))
    }
}

/// Resolves the inclusive range from `start` to `stop` among `count` elements. Negative indexes count from the end.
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

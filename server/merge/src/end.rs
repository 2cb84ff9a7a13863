//! The value of the TTL cell in a record (merge-model.md, rule 11).

use crate::codec::Reader;
use crate::generation::Span;
use crate::stamp::Stamp;
use smallvec::SmallVec;

/// The expiry of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct End {
    /// The deadline.
    pub deadline: Stamp,
    /// Content up to this stamp expires at the deadline although it is stamped later: the writer of the deadline had
    /// observed it, and its own writer's clock is ahead. 0 if there is no such content.
    pub seen: Stamp,
}

impl End {
    /// Returns the expiry for a key whose newest content is stamped `newest`.
    pub(crate) fn of(deadline: Stamp, newest: Stamp) -> Self {
        let seen = if newest > deadline { newest } else { 0 };
        Self { deadline, seen }
    }

    /// Returns the encoded form and its length: eight bytes, or sixteen if `seen` is set.
    pub(crate) fn encode(self) -> ([u8; 16], usize) {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.deadline.to_le_bytes());
        bytes[8..].copy_from_slice(&self.seen.to_le_bytes());
        (bytes, if self.seen == 0 { 8 } else { 16 })
    }

    /// Returns the value of a TTL cell that names generations: sixteen bytes, and these.
    pub(crate) fn encode_with_span(self, generations: Span) -> SmallVec<u8, 32> {
        let mut bytes = SmallVec::from(self.encode().0);
        generations.encode(&mut bytes);
        bytes
    }

    /// Reads the encoded form.
    pub fn decode(value: &[u8]) -> Option<Self> {
        Some(Self::decode_with_span(value)?.0)
    }

    #[inline]
    pub(crate) fn decode_with_span(value: &[u8]) -> Option<(Self, Span)> {
        let (deadline, rest) = value.split_first_chunk::<8>()?;
        let (seen, span) = match rest.split_first_chunk::<8>() {
            None if rest.is_empty() => (0, Span::NONE),
            Some((seen, [])) => (Stamp::from_le_bytes(*seen), Span::NONE),
            Some((seen, span)) if span.len() == Span::BYTES => {
                let span = Span::decode(&mut Reader::new(span)).ok()?;
                (Stamp::from_le_bytes(*seen), span)
            }
            _ => return None,
        };
        let deadline = Stamp::from_le_bytes(*deadline);
        Some((Self { deadline, seen }, span))
    }
}

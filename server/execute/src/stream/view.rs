//! The elements of a stream as a command sees them.

use super::id::StreamId;
use super::layout::Name;
use crate::collection::holds;
use crate::refusal::Refusal;
use std::ops::Range;
use tandem_merge::{Authors, Draft, Elements, Kind, Origin};

/// The elements of a stream, which are empty if the key does not exist.
pub(super) struct Stream<'d>(pub(super) Elements<'d>, Authors<'d>);

impl<'d> Stream<'d> {
    /// Fails if the key has another type.
    pub(super) fn open(draft: &'d Draft<'_>, key: &[u8]) -> Result<Self, Refusal> {
        holds(draft, key, Kind::Stream)?;
        Ok(Self::of(draft, key))
    }

    /// Returns the stream at a key, which is empty if the key has another type.
    pub(super) fn of(draft: &'d Draft<'_>, key: &[u8]) -> Self {
        Self(draft.by_name(key, Kind::Stream), draft.authors())
    }

    /// Returns a stream for a command that reads no group, and so needs no authors.
    pub(super) fn without_authors(elements: Elements<'d>) -> Self {
        Self(elements, Authors::default())
    }

    /// Returns the authors and values of the concurrent writes to an element, beginning with the visible one.
    pub(super) fn writes(&self, name: &[u8]) -> impl Iterator<Item = (Origin, &[u8])> {
        self.0.concurrent_writes(name, self.1).into_iter()
    }

    /// Returns the origin that wrote the visible value of an element.
    pub(super) fn author(&self, name: &[u8]) -> Option<Origin> {
        self.writes(name).next().map(|(origin, _)| origin)
    }

    /// Like [`Self::open`], but also fails if the key does not exist.
    pub(super) fn open_existing(draft: &'d Draft<'_>, key: &[u8]) -> Result<Self, Refusal> {
        let stream = Self::open(draft, key)?;
        stream.exists().then_some(stream).ok_or(Refusal::NoSuchKey)
    }

    /// Whether the key exists.
    pub(super) fn exists(&self) -> bool {
        !self.0.is_empty()
    }

    /// Whether a writer has created the stream since its last deletion. If not, its elements are what other masters
    /// wrote to its groups meanwhile, and it counts as empty and without groups.
    pub(super) fn is_created(&self) -> bool {
        self.starting_with(Name::writers()).next().is_some()
    }

    /// Returns the names and values of the elements with this prefix.
    pub(super) fn starting_with(&self, start: Name) -> impl Iterator<Item = (&[u8], &[u8])> {
        let rest = self.range(self.0.count_before(&start)..usize::MAX);
        rest.take_while(move |(name, _)| name.starts_with(&start))
    }

    /// Returns the indexes of the elements with this prefix.
    pub(super) fn prefixed(&self, start: &Name) -> Range<usize> {
        self.0.count_before(start)..self.0.count_before(&start.clone().successor())
    }

    /// Advances a range that is not empty past a prefix, and at least by one: a malformed name can lack the prefix
    /// that was read from it.
    pub(super) fn skip_prefixed(&self, indexes: &mut Range<usize>, start: &Name) {
        indexes.start = self
            .prefixed(start)
            .end
            .clamp(indexes.start + 1, indexes.end);
    }

    /// Like [`Self::prefixed`], but stops at the first element for which `holds` is false.
    pub(super) fn prefixed_while(
        &self,
        start: &Name,
        mut holds: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Range<usize> {
        let first = self.0.count_before(start);
        let end = self.0.partition_point(|name, value| {
            name < &**start || start.rest_of(name).is_some() && holds(name, value)
        });
        first..end
    }

    /// Returns the indexes of the entries, or pending entries, in an inclusive range of ids.
    pub(super) fn between(&self, start: &Name, first: StreamId, last: StreamId) -> Range<usize> {
        let from = self.0.count_before(&start.with_id(first));
        let to = self.0.count_before(&start.with_id(last).successor());
        from..to.max(from)
    }

    /// Returns the names and values of the elements at these indexes.
    pub(super) fn range(
        &self,
        indexes: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (&[u8], &[u8])> + ExactSizeIterator {
        self.0.range(indexes)
    }

    /// The value of an element.
    pub(super) fn value(&self, name: &Name) -> Option<&[u8]> {
        self.0.value(name)
    }
}

/// Removes elements.
pub(super) fn remove_all(key: &[u8], names: &[Name], draft: &mut Draft<'_>) {
    for name in names {
        draft.remove(key, Kind::Stream, name);
    }
}

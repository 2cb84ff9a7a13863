//! The elements of a stream as a command sees them.

use super::id::StreamId;
use super::layout::Name;
use crate::collection::holds;
use crate::refusal::Refusal;
use std::ops::Range;
use tandem_merge::{Draft, Elements, Kind};

/// A stream; without elements where there is none.
pub(super) struct Stream<'d>(pub(super) Elements<'d>);

impl<'d> Stream<'d> {
    /// Refuses a key of another type.
    pub(super) fn open(draft: &'d Draft<'_>, key: &[u8]) -> Result<Self, Refusal> {
        holds(draft, key, Kind::Stream)?;
        Ok(Self(draft.by_name(key)))
    }

    /// Whether there is one. What other masters have written to groups of a deleted stream is none.
    pub(super) fn exists(&self) -> bool {
        self.starting_with(Name::writers()).next().is_some()
    }

    /// Names and values of the elements whose names begin like this.
    pub(super) fn starting_with(&self, start: Name) -> impl Iterator<Item = (&[u8], &[u8])> {
        let rest = self.range(self.0.count_before(&start)..usize::MAX);
        rest.take_while(move |(name, _)| name.starts_with(&start))
    }

    /// The places of the elements whose names begin like this.
    pub(super) fn below(&self, start: &Name) -> Range<usize> {
        self.0.count_before(start)..self.0.count_before(&start.clone().successor())
    }

    /// The same, up to the first one for which this does not hold.
    pub(super) fn below_while(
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

    /// The places of the entries, or pending entries, from one id to another, both inclusive.
    pub(super) fn between(&self, start: &Name, first: StreamId, last: StreamId) -> Range<usize> {
        let from = self.0.count_before(&start.with_id(first));
        let to = self.0.count_before(&start.with_id(last).successor());
        from..to.max(from)
    }

    /// Names and values of elements.
    pub(super) fn range(
        &self,
        places: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (&[u8], &[u8])> + ExactSizeIterator {
        self.0.range(places)
    }

    /// The value of an element.
    pub(super) fn value(&self, name: &Name) -> Option<&[u8]> {
        self.0.value(name)
    }
}

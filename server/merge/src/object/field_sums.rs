//! The sums of a hash field that masters have created by increments, each without the other (merge-model.md, rule 20).
//! Their expiries have different births. They are read together, but each expires by the deadline of its own master.

use super::Object;
use super::fields::{FieldEnd, expiry_name};
use crate::cell::Cell;
use crate::effect::Kind;
use crate::origin::{Dot, OriginIndex, Origins};
use crate::stamp::Stamp;
use smallvec::SmallVec;
use std::borrow::Cow;

impl Object {
    /// Returns the origins whose sums have expired, if the element is a field in which another one lasts.
    #[inline]
    pub(crate) fn lapsed_sums(
        &self,
        kind: Kind,
        field: &[u8],
        now: Stamp,
        origins: &Origins,
    ) -> SmallVec<OriginIndex, 2> {
        if kind == Kind::Hash && self.next_field_expiry() < now {
            self.find_lapsed_sums(field, now, origins)
                .unwrap_or_default()
        } else {
            SmallVec::new()
        }
    }

    #[cold]
    fn find_lapsed_sums(
        &self,
        field: &[u8],
        now: Stamp,
        origins: &Origins,
    ) -> Option<SmallVec<OriginIndex, 2>> {
        let ends = self.field_ends(field, origins);
        let lasting = || ends.iter().filter(|(_, end)| end.deadline >= now);
        if lasting().next().is_none() || ends.iter().any(|(_, end)| end.birth_ms() == 0) {
            return None;
        }
        let is_over = |end: &FieldEnd| lasting().all(|(_, it)| it.birth_ms() != end.birth_ms());
        let passed = ends.iter().filter(|(_, end)| is_over(end));
        let passed: SmallVec<_, 2> = passed.map(|(dot, _)| dot.origin).collect();
        if passed.is_empty() {
            return None;
        }
        let (cell, hide) = (self.cell(Kind::Hash, field, origins), self.hidden(now));
        let live = || cell.live_entries(&hide).map(|(whose, _)| whose);
        let lasts = live().any(|it| !passed.contains(&it));
        (lasts && cell.dots.is_empty()).then(|| live().filter(|it| passed.contains(it)).collect())
    }

    /// Returns the writes of a field's expiry.
    pub(crate) fn field_ends(
        &self,
        field: &[u8],
        origins: &Origins,
    ) -> SmallVec<(Dot, FieldEnd), 2> {
        let writes = self
            .cell(Kind::FieldExpiry, &expiry_name(field), origins)
            .dots
            .into_iter();
        writes
            .filter_map(|it| Some((it.dot, FieldEnd::decode(it.value)?)))
            .collect()
    }

    /// Returns the cell of a field without its [lapsed sums](Self::lapsed_sums), or `None` if it has none.
    #[inline]
    pub(crate) fn lasting_sums(
        &self,
        kind: Kind,
        field: &[u8],
        now: Stamp,
        origins: &Origins,
    ) -> Option<Cell<'_>> {
        let lapsed = self.lapsed_sums(kind, field, now, origins);
        (!lapsed.is_empty()).then(|| {
            let mut cell = self.cell(kind, field, origins);
            cell.counts.retain(|(whose, _)| !lapsed.contains(whose));
            cell
        })
    }

    /// Returns the value of a field that has [lapsed sums](Self::lapsed_sums).
    pub(super) fn lasting_value(
        &self,
        kind: Kind,
        field: &[u8],
        now: Stamp,
        origins: &Origins,
    ) -> Option<Cow<'_, [u8]>> {
        let cell = self.lasting_sums(kind, field, now, origins)?;
        cell.read(kind, &self.hidden(now), origins)
    }
}

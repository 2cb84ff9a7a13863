//! The sums of a hash field that several masters have created by increments, each without the others (merge-model.md,
//! rule 20). They are read together, but each expires by the deadline that its own master has set.

use super::Object;
use super::fields::{FieldEnd, OWN_SUM, expiry_name};
use crate::cell::Cell;
use crate::effect::Kind;
use crate::origin::{OriginIndex, Origins};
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
        let expiries = self.cell(Kind::FieldExpiry, &expiry_name(field), origins);
        if expiries.dots.len() < 2 {
            return None;
        }
        let mut passed = SmallVec::<_, 2>::new();
        for write in &expiries.dots {
            let end = FieldEnd::decode(write.value).filter(|it| it.seen == OWN_SUM)?;
            passed.extend((end.deadline < now).then_some(write.dot.origin));
        }
        let (cell, hide) = (self.cell(Kind::Hash, field, origins), self.hidden(now));
        let live = || cell.live_entries(&hide).map(|(whose, _)| whose);
        let lasts = passed.len() < expiries.dots.len() && live().any(|it| !passed.contains(&it));
        (lasts && cell.dots.is_empty()).then(|| live().filter(|it| passed.contains(it)).collect())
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

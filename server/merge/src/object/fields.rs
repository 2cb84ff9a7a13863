//! The expiry of hash fields (merge-model.md, rule 20). It is kept in elements of [`Kind::FieldExpiry`], so a hash
//! without any pays nothing.
//!
//! ```text
//! 0 deadline field                        the schedule: fields in the order of their deadlines
//! 1 field          ─▶ deadline, stamp     the expiry of the value in the same record, or of values up to the stamp
//! 2                ─▶ roster              the order of the fields; see `draft/roster.rs`
//! ```

use super::Object;
use super::table::Table;
use crate::cell::{Sibling, rank};
use crate::effect::Kind;
use crate::origin::Origins;
use crate::stamp::{End, NEVER, Stamp};

pub(crate) fn schedule_name(deadline: Stamp, field: &[u8]) -> Vec<u8> {
    [&[0][..], &deadline.to_be_bytes(), field].concat()
}

pub(crate) fn expiry_name(field: &[u8]) -> Vec<u8> {
    [&[1], field].concat()
}

/// Returns deadline and field of an entry of the schedule, and [`NEVER`] for other names.
pub(crate) fn scheduled(name: &[u8]) -> (Stamp, &[u8]) {
    let parts = name
        .strip_prefix(&[0])
        .and_then(<[u8]>::split_first_chunk::<8>);
    parts.map_or((NEVER, name), |(at, field)| {
        (Stamp::from_be_bytes(*at), field)
    })
}

impl Object {
    /// Returns the table of expiries unless it has only the roster: an expiry always takes two elements.
    #[inline]
    fn expiries(&self) -> Option<&Table> {
        self.table(Kind::FieldExpiry)
            .filter(|table| table.len() > 1)
    }

    /// Whether any field may have an expiry.
    #[inline]
    pub fn has_field_expiry(&self) -> bool {
        self.expiries().is_some()
    }

    /// Returns a time before which no field expires; [`NEVER`] if none does.
    #[inline]
    pub fn next_field_expiry(&self) -> Stamp {
        let first = self.expiries().and_then(|table| table.shown().at(0));
        first.map_or(NEVER, |(name, _)| scheduled(name).0)
    }

    /// Returns the deadline of a field, which may have passed.
    pub fn field_deadline(&self, field: &[u8], now: Stamp, origins: &Origins) -> Option<Stamp> {
        let table = self.expiries()?;
        let expiries = table.find(&expiry_name(field), origins)?.cell().dots;
        let hide = self.hidden_upto(now);
        let value = self.field_write(field, hide, origins);
        if value.is_none() && !self.cell(Kind::Hash, field, origins).is_visible(hide) {
            return None;
        }
        let deadlines = expiries
            .iter()
            .filter(|one| one.stamp > hide)
            .filter_map(|expiry| {
                let End { deadline, seen } = End::decode(expiry.value)?;
                let belongs =
                    value.is_none_or(|value| value.dot == expiry.dot || value.stamp <= seen);
                belongs.then_some(deadline)
            });
        deadlines.max()
    }

    /// Returns the write that provides the value of a field. A counter may have none.
    pub(crate) fn field_write(
        &self,
        field: &[u8],
        hide: Stamp,
        origins: &Origins,
    ) -> Option<Sibling<'_>> {
        let writes = self.cell(Kind::Hash, field, origins).dots.into_iter();
        writes
            .filter(|one| one.stamp > hide)
            .max_by_key(|one| rank(one.dot, one.stamp, origins))
    }

    /// Whether an element is a field that has expired.
    #[inline]
    pub(crate) fn has_expired(
        &self,
        kind: Kind,
        name: &[u8],
        now: Stamp,
        origins: &Origins,
    ) -> bool {
        kind == Kind::Hash
            && self.next_field_expiry() < now
            && self
                .field_deadline(name, now, origins)
                .is_some_and(|deadline| deadline < now)
    }

    /// Iterates over the schedule's entries before `now`. Concurrent writes may have made some of them obsolete.
    pub(crate) fn due_fields(&self, now: Stamp) -> impl Iterator<Item = (Stamp, &[u8])> {
        let rows = self
            .expiries()
            .into_iter()
            .flat_map(|table| table.shown().iter());
        rows.map(|row| scheduled(row.name))
            .take_while(move |(deadline, _)| *deadline < now)
    }

    /// Whether the schedule has more than `count` entries before `now`. It is sorted, so one entry tells.
    pub(crate) fn has_more_due_than(&self, count: usize, now: Stamp) -> bool {
        let entry = self.expiries().and_then(|table| table.shown().at(count));
        entry.is_some_and(|(name, _)| scheduled(name).0 < now)
    }

    /// Returns the elements of a type that have expired and were not removed yet.
    pub(crate) fn expired<'a>(
        &'a self,
        kind: Kind,
        now: Stamp,
        origins: &'a Origins,
    ) -> impl Iterator<Item = &'a [u8]> {
        let due = self.due_fields(if kind == Kind::Hash { now } else { 0 });
        due.filter(move |(at, field)| self.field_deadline(field, now, origins) == Some(*at))
            .map(|(_, field)| field)
    }

    /// Whether the key is a hash whose fields have all expired.
    #[inline]
    pub(crate) fn has_only_expired_fields(&self, now: Stamp, origins: &Origins) -> bool {
        if !self.has_field_expiry() {
            return false;
        }
        let hide = self.hidden_upto(now);
        let fields = self.count_after(Kind::Hash, hide);
        fields > 0
            && self.has_more_due_than(fields - 1, now)
            && self.kind_after(hide, origins) == Some(Kind::Hash)
            && self.expired(Kind::Hash, now, origins).count() == fields
    }
}

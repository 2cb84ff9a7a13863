//! The expiry of hash fields (merge-model.md, rule 20). It is kept in elements of [`Kind::FieldExpiry`], so a hash
//! without any pays nothing.
//!
//! ```text
//! 0 deadline field                        the schedule: fields in the order of their deadlines
//! 1 field          ─▶ deadline, stamp     the expiry of the value in the same record, or of values up to the stamp
//!                  or  0, time, stamp     the marker of `HPERSIST`, which is on the schedule at that time
//! 2                ─▶ roster              the order of the fields; see `draft/roster.rs`
//! ```
//!
//! An increment writes a *repeat* of the deadline (`deadline.rs`), with its own entry in the schedule. It leaves the
//! entry of the requested deadline in place, which any other change of the expiry removes. So that entry tells whether
//! the request still stands.

use super::Object;
use super::table::Table;
use crate::cell::{Sibling, rank};
use crate::deadline::Deadline;
use crate::effect::{CellId, Kind};
use crate::end::End;
use crate::hidden::Hidden;
use crate::origin::Origins;
use crate::stamp::{NEVER, Stamp, deadline_of_ms, ms_of, stamp_of_ms};
use std::ops::Range;

/// One write of the expiry of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FieldEnd {
    /// [`NEVER`] for the marker of `HPERSIST`.
    pub(crate) deadline: Stamp,
    /// Stamp of the value that the writer had observed. For a counter without a value, its [birth](Self::birth_ms).
    pub(crate) seen: Stamp,
    /// Time of its entry in the schedule.
    pub(crate) scheduled: Stamp,
}

impl FieldEnd {
    /// Returns the expiry to write at `now`. A marker is due at once: it is needed only until all masters have seen it.
    pub(crate) fn new(deadline: Stamp, seen: Stamp, now: Stamp) -> Self {
        let scheduled = match deadline {
            NEVER => stamp_of_ms(ms_of(now) + 1),
            deadline => deadline,
        };
        Self {
            deadline,
            seen,
            scheduled,
        }
    }

    /// Returns the Unix milliseconds at which one master gave a counter of its own sum the first expiry, or 0 if there
    /// were other sums. This number is far below the stamp of any value.
    pub(crate) fn birth_ms(self) -> u64 {
        if self.seen < 1 << 47 { self.seen } else { 0 }
    }

    /// Returns the encoded form. Release 0.1.0 ignores a marker because of its length, so it sees a removed expiry.
    pub(crate) fn encode(self) -> Vec<u8> {
        let end = End {
            deadline: self.scheduled,
            seen: self.seen,
        };
        let (bytes, length) = end.encode();
        let prefix: &[u8] = if self.deadline == NEVER { &[0] } else { &[] };
        [prefix, &bytes[..length]].concat()
    }

    pub(crate) fn decode(value: &[u8]) -> Option<Self> {
        let marker = value.strip_prefix(&[0]).and_then(End::decode);
        let end = marker.or_else(|| End::decode(value))?;
        Some(Self {
            deadline: if marker.is_some() {
                NEVER
            } else {
                end.deadline
            },
            seen: end.seen,
            scheduled: end.deadline,
        })
    }
}

/// Whether a time in the schedule is that of a marker. A deadline is never the first stamp of its millisecond.
pub(crate) fn is_marker_time(at: Stamp) -> bool {
    at == stamp_of_ms(ms_of(at))
}

/// Returns a deadline as a command has requested it, even if this is its repeat.
pub(crate) fn requested(deadline: Stamp) -> Stamp {
    if Deadline::of(deadline).is_repeated() {
        deadline_of_ms(ms_of(deadline))
    } else {
        deadline
    }
}

impl CellId<'_> {
    /// Whether this cell schedules the removal of the marker that `HPERSIST` has left (rule 20).
    pub fn schedules_marker(self) -> bool {
        matches!(self, Self::Element(Kind::FieldExpiry, name) if is_marker_time(scheduled(name).0))
    }
}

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
        let end = self.field_end(field, now, origins);
        end.filter(|deadline| *deadline != NEVER)
    }

    /// Like [`field_deadline`](Self::field_deadline), but returns [`NEVER`] if the marker of `HPERSIST` wins.
    pub(crate) fn field_end(&self, field: &[u8], now: Stamp, origins: &Origins) -> Option<Stamp> {
        let table = self.expiries()?;
        let expiries = table.find(&expiry_name(field), origins)?.cell().dots;
        let hide = &self.hidden(now);
        let value = self.field_write(field, hide, origins);
        if value.is_none() && !self.cell(Kind::Hash, field, origins).is_visible(hide) {
            return None;
        }
        let deadlines = expiries
            .iter()
            .filter(|one| hide.shows(one.dot.origin, one.stamp))
            .filter_map(|expiry| {
                let FieldEnd { deadline, seen, .. } = FieldEnd::decode(expiry.value)?;
                let belongs =
                    value.is_none_or(|value| value.dot == expiry.dot || value.stamp <= seen);
                belongs.then_some((deadline, expiry.stamp))
            });
        let stands = |deadline: &Stamp| {
            let request = requested(*deadline);
            request == *deadline || self.has_entry(&schedule_name(request, field), origins)
        };
        let mut all = deadlines.clone().map(|(deadline, _)| deadline);
        if expiries.len() == 1 {
            return all.next();
        }
        let standing = all.filter(stands).max();
        // An increment from after that deadline must not expire with it.
        let late = deadlines.filter(|(_, written)| standing.is_none_or(|end| *written > end));
        late.map(|(deadline, _)| deadline).max().max(standing)
    }

    /// Whether the schedule has an entry of this name.
    pub(super) fn has_entry(&self, name: &[u8], origins: &Origins) -> bool {
        self.expiries()
            .is_some_and(|table| table.find(name, origins).is_some())
    }

    /// Returns the write that provides the value of a field. A counter may have none.
    pub(crate) fn field_write(
        &self,
        field: &[u8],
        hide: &Hidden,
        origins: &Origins,
    ) -> Option<Sibling<'_>> {
        let writes = self.cell(Kind::Hash, field, origins).dots.into_iter();
        writes
            .filter(|one| hide.shows(one.dot.origin, one.stamp))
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

    /// Returns the number of the schedule's entries before `now`.
    pub(crate) fn due_count(&self, now: Stamp) -> usize {
        let rows = self.expiries().map(Table::shown);
        rows.map_or(0, |rows| {
            rows.partition_point(|row| scheduled(row.name).0 < now)
        })
    }

    /// Iterates over the schedule's entries with these indexes.
    pub(crate) fn schedule(
        &self,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (Stamp, &[u8])> {
        let rows = self.expiries().map(|table| table.shown().iter_range(range));
        rows.into_iter().flatten().map(|row| scheduled(row.name))
    }

    /// Whether the schedule has more than `count` entries before `now`. It is sorted, so one entry tells.
    #[inline]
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
        let hide = &self.hidden(now);
        let fields = self.count_after(Kind::Hash, hide);
        fields > 0
            && self.has_more_due_than(fields - 1, now)
            && self.kind_after(hide, origins) == Some(Kind::Hash)
            && self.expired_count(Kind::Hash, now, origins) == fields
    }
}

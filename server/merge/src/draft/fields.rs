//! Changes to the expiry of hash fields. `object/fields.rs` describes how it is stored.

use super::Draft;
use super::pending::Pending;
use crate::concurrency::Concurrency;
use crate::deadline::Deadline;
use crate::effect::Kind;
use crate::hidden::NOTHING;
use crate::object::Object;
use crate::object::fields::{FieldEnd, expiry_name, requested, schedule_name};
use crate::origin::Origins;
use crate::stamp::{NEVER, Stamp, ms_of};

impl Draft<'_> {
    /// Returns the deadline of a visible field.
    pub fn field_deadline(&self, key: &[u8], field: &[u8]) -> Option<Stamp> {
        let deadline = match self.keys.get(key) {
            Some(pending) => pending.field_end(field, self.origins),
            None => self
                .base(key)?
                .field_deadline(field, self.now, self.origins),
        };
        let deadline = deadline.filter(|at| (self.now..NEVER).contains(at))?;
        (self.kind(key) == Some(Kind::Hash)).then(|| requested(deadline))
    }

    /// Returns all fields that have a deadline.
    pub fn field_deadlines(&self, key: &[u8]) -> Vec<(Vec<u8>, Stamp)> {
        let has_any = match self.keys.get(key) {
            Some(pending) => pending.has_field_expiry(),
            None => self.base(key).is_some_and(Object::has_field_expiry),
        };
        let fields = self.elements(key, Kind::Hash).take_while(|_| has_any);
        let expiring = |field: &[u8]| {
            self.field_deadline(key, field)
                .map(|at| (field.to_vec(), at))
        };
        fields.filter_map(|(field, _)| expiring(field)).collect()
    }

    /// HEXPIRE, and HPERSIST with [`NEVER`]. A deadline that has passed removes the field. The value is not written
    /// again, because that would undo a concurrent change to it.
    pub fn expire_field(&mut self, key: &[u8], field: &[u8], deadline: Stamp) {
        if deadline < self.now {
            self.remove(key, Kind::Hash, field);
            return;
        }
        if self.element(key, Kind::Hash, field).is_none() {
            return;
        }
        let origins = self.origins;
        let needs_marker = self.concurrency.is_possible();
        let mut pending = self.pending(key);
        pending.prepare_write(Kind::Hash, origins);
        pending.set_field_deadline(Kind::Hash, field, deadline, origins);
        if deadline == NEVER && needs_marker {
            pending.write_expiry(field, NEVER, origins);
        }
    }
}

impl Pending<'_> {
    /// Leaves the expired fields of a hash to the sweep, even if it has no others: another master may have extended
    /// them. Must precede any removal of the key.
    #[inline]
    pub(super) fn keep_expired_fields(&mut self) {
        if let Some(base) = self.base
            && base.next_field_expiry() < self.now
            && self.hide.is_nothing()
            && base.has_visible(Kind::Hash, &NOTHING)
            && !base.has_other_type(Kind::Hash)
        {
            self.keeps_expired_fields = true;
            self.is_cleared = false;
        }
    }

    /// Whether more than `count` fields are visible, as far as that is known without checking the expired ones.
    pub(super) fn surely_has_more_fields_than(&self, count: usize) -> bool {
        let Some(needed) = count.checked_add_signed(-self.gain[Kind::Hash as usize]) else {
            return true;
        };
        self.base_of(Kind::Hash).is_some_and(|base| {
            let stored = base.count_after(Kind::Hash, &self.hide);
            let spare = stored.checked_sub(needed + 1);
            spare.is_some_and(|spare| !base.has_more_due_than(spare, self.now))
        })
    }

    #[inline]
    fn has_field_expiry(&self) -> bool {
        !self.cells[Kind::FieldExpiry as usize].is_empty()
            || self
                .base_of(Kind::Hash)
                .is_some_and(Object::has_field_expiry)
    }

    /// Returns the deadline of a field, which may have passed, or [`NEVER`] for the marker of `HPERSIST`.
    fn field_end(&self, field: &[u8], origins: &Origins) -> Option<Stamp> {
        match self.touched(Kind::FieldExpiry, &expiry_name(field)) {
            Some(written) => Some(FieldEnd::decode(written.put.as_deref()?)?.deadline),
            None => self
                .base_of(Kind::Hash)?
                .field_end(field, self.now, origins),
        }
    }

    /// Removes the field if it has expired. Otherwise returns its [end](Self::field_end), which an increment keeps.
    #[inline]
    pub(super) fn deadline_for_addition(
        &mut self,
        kind: Kind,
        field: &[u8],
        origins: &Origins,
    ) -> Option<Stamp> {
        if kind != Kind::Hash || !self.has_field_expiry() {
            return None;
        }
        let deadline = self.field_end(field, origins)?;
        if deadline < self.now {
            self.remove(kind, field, origins);
            return None;
        }
        Some(requested(deadline))
    }

    /// Writes the deadline with an increment, which would otherwise never expire if it survives a concurrent removal.
    #[inline]
    pub(super) fn repeat_field_deadline(
        &mut self,
        kind: Kind,
        field: &[u8],
        deadline: Option<Stamp>,
        concurrency: Concurrency,
        origins: &Origins,
    ) {
        let deadline = match deadline {
            // The marker of `HPERSIST` stays.
            Some(NEVER) => return,
            Some(deadline) if concurrency.is_possible() => Deadline::of(deadline).repeated(),
            Some(deadline) => deadline,
            None => NEVER,
        };
        self.set_field_deadline(kind, field, deadline, origins);
    }

    /// Replaces the expiry of an element, if it is a field; [`NEVER`] removes it.
    #[inline]
    pub(super) fn set_field_deadline(
        &mut self,
        kind: Kind,
        field: &[u8],
        deadline: Stamp,
        origins: &Origins,
    ) {
        if kind == Kind::Hash && (deadline != NEVER || self.has_field_expiry()) {
            self.replace_expiry(field, deadline, origins);
        }
    }

    fn replace_expiry(&mut self, field: &[u8], deadline: Stamp, origins: &Origins) {
        let name = expiry_name(field);
        let written = self
            .touched(Kind::FieldExpiry, &name)
            .and_then(|one| one.put.clone());
        let stored = self
            .base_of(Kind::Hash)
            .into_iter()
            .flat_map(|base| base.cell(Kind::FieldExpiry, &name, origins).dots);
        for old in stored
            .map(|one| one.value)
            .chain(written.as_deref())
            .filter_map(FieldEnd::decode)
        {
            let request = requested(old.scheduled);
            if old.scheduled != request {
                self.unschedule(old.scheduled, field, origins);
            }
            // A repeat leaves the entry of its request in place.
            if request != requested(deadline) {
                self.unschedule(request, field, origins);
            }
            self.remove(Kind::FieldExpiry, &name, origins);
        }
        if deadline != NEVER {
            self.write_expiry(field, deadline, origins);
        }
    }

    /// Removes an entry of the schedule.
    pub(super) fn unschedule(&mut self, at: Stamp, field: &[u8], origins: &Origins) {
        self.remove(Kind::FieldExpiry, &schedule_name(at, field), origins);
    }

    /// Returns the [birth](FieldEnd::birth_ms) for the next expiry of a field without a stored value.
    fn birth_ms(&self, field: &[u8], origins: &Origins) -> u64 {
        let touched = self.touched(Kind::Hash, field);
        let is_counter = touched.is_none_or(|it| it.put.is_none());
        let Some(own) = self.creator.filter(|_| is_counter) else {
            return 0;
        };
        let base = self.base_of(Kind::Hash);
        let Some(base) = base.filter(|_| touched.is_none_or(|it| !it.replaced)) else {
            return ms_of(self.now);
        };
        let ends = base.field_ends(field, origins).into_iter();
        let lasting = ends.filter(|(_, end)| end.deadline >= self.now);
        lasting
            .map(|(_, end)| end.birth_ms())
            .min()
            .unwrap_or_else(|| {
                let cell = base.cell(Kind::Hash, field, origins);
                let is_own = cell.live_entries(&self.hide).all(|(whose, _)| whose == own);
                if is_own { ms_of(self.now) } else { 0 }
            })
    }

    /// Writes and schedules a deadline, or the marker of `HPERSIST` for [`NEVER`].
    fn write_expiry(&mut self, field: &[u8], deadline: Stamp, origins: &Origins) {
        let is_kept = self
            .touched(Kind::Hash, field)
            .is_none_or(|one| !one.replaced);
        let value = match self.base_of(Kind::Hash) {
            Some(base) if is_kept => base.field_write(field, &self.hide, origins),
            _ => None,
        };
        let seen = value.map_or_else(|| self.birth_ms(field, origins), |value| value.stamp);
        let end = FieldEnd::new(deadline, seen, self.now);
        self.put(
            Kind::FieldExpiry,
            &expiry_name(field),
            &end.encode(),
            origins,
        );
        let entry = schedule_name(end.scheduled, field);
        self.put(Kind::FieldExpiry, &entry, &[], origins);
    }
}

//! Removes expired fields of a hash, as far as the caller allows it (merge-model.md, rule 20).

use super::Draft;
use crate::effect::Kind;
use crate::history::Expired;
use crate::object::Object;
use crate::object::fields::expiry_name;
use crate::origin::{Dot, OriginIndex, Origins};
use crate::stamp::{NEVER, Stamp};
use smallvec::SmallVec;

/// Limits of one sweep: number of fields, and bytes.
const SWEPT_FIELDS_MAX: usize = 512;
const SWEPT_BYTES_MAX: usize = 1 << 20;

/// An expiry of a field that has passed. It may have lost to a concurrent write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DueField {
    /// The time that the other masters must have passed.
    pub end: Stamp,
    /// A time before which the value did not exist.
    pub created: Stamp,
    /// The deadline that counts for the field, or [`NEVER`].
    winner: Stamp,
    /// The records that have set the expiries of the field.
    by: SmallVec<Dot, 2>,
    /// The record that has written the value, unless there are several, or increments.
    value: Option<Dot>,
}

impl DueField {
    fn of(hash: &Object, field: &[u8], scheduled: Stamp, now: Stamp, origins: &Origins) -> Self {
        let name = expiry_name(field);
        let expiries = hash.cell(Kind::FieldExpiry, &name, origins).dots;
        let winner = hash.field_deadline(field, now, origins).unwrap_or(NEVER);
        let value = hash.cell(Kind::Hash, field, origins).as_plain();
        Self {
            value: value.map(|(dot, _)| dot),
            created: value.map_or_else(|| hash.created_at(), |(_, stamp)| stamp),
            end: if winner < now { winner } else { scheduled },
            winner,
            by: expiries.iter().map(|one| one.dot).collect(),
        }
    }

    /// Whether the value comes only from this origin, from a record after `sequence`.
    pub fn is_written_after(&self, origin: OriginIndex, sequence: u64) -> bool {
        self.value
            .is_some_and(|dot| dot.origin == origin && dot.sequence > sequence)
    }

    /// Returns the facts that the other masters have to confirm.
    pub fn expired(&self) -> Expired<'_> {
        Expired {
            end: self.end,
            by: &self.by,
            is_only_here: false,
        }
    }
}

/// The decision about a [`DueField`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// It stays, because an extension may still arrive.
    Postponed,
    /// It stays, and so do all that have expired since this time. Earlier ones may be removable.
    Recent(Stamp),
    /// It is removed: every master that may know the value has observed the expiry, and passed it (rule 11).
    Confirmed,
    /// It is removed without that confirmation.
    Forced,
}

/// Result of [`Draft::sweep_fields`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SweptFields {
    /// Whether any field was removed.
    pub has_removed: bool,
    /// The oldest expiry that has to wait.
    pub postponed: Option<DueField>,
}

impl Draft<'_> {
    /// Removes some expired fields of a key, oldest first, until `decide` postpones one, and then newest first: an
    /// absent master does not know those. Removes the key if all of its fields may be removed.
    pub fn sweep_fields(
        &mut self,
        key: &[u8],
        decide: &dyn Fn(&DueField) -> Removal,
    ) -> SweptFields {
        self.sweep_fields_reporting(key, decide, &mut |_| {})
    }

    /// Like [`Self::sweep_fields`], and passes each removed field to `removed`.
    pub fn sweep_fields_reporting(
        &mut self,
        key: &[u8],
        decide: &dyn Fn(&DueField) -> Removal,
        removed: &mut dyn FnMut(&[u8]),
    ) -> SweptFields {
        let now = self.now;
        let origins = self.origins;
        let mut swept = SweptFields::default();
        if self.keys.contains(key) {
            return swept;
        }
        let Some(base) = self.base(key) else {
            return swept;
        };
        let may_remove = |(scheduled, field): (Stamp, &[u8])| {
            let removal = decide(&DueField::of(base, field, scheduled, now, origins));
            matches!(removal, Removal::Confirmed | Removal::Forced)
        };
        // The first check keeps a sweep cheap while a member is away.
        if base.due_fields(now).next().is_some_and(may_remove)
            && base.has_only_expired_fields(now, origins)
            && base.due_fields(now).all(may_remove)
        {
            for (_, field) in base.due_fields(now) {
                removed(field);
            }
            self.clear(key);
            swept.has_removed = true;
            return swept;
        }
        let mut entries = base.schedule(0..base.due_count(now));
        let mut taken_from_front = 0;
        for _ in 0..SWEPT_FIELDS_MAX {
            taken_from_front += usize::from(swept.postponed.is_none());
            let entry = match swept.postponed {
                None => entries.next(),
                Some(_) => entries.next_back(),
            };
            let Some((scheduled, field)) = entry else {
                break;
            };
            let due = DueField::of(base, field, scheduled, now, origins);
            let removal = decide(&due);
            match removal {
                Removal::Confirmed | Removal::Forced => {}
                _ if swept.postponed.is_none() => {
                    swept.postponed = Some(due);
                    continue;
                }
                Removal::Recent(since) if since <= scheduled => {
                    let end = base.due_count(since).max(taken_from_front);
                    entries = base.schedule(taken_from_front..end);
                    continue;
                }
                Removal::Postponed | Removal::Recent(_) => break,
            }
            let mut pending = self.pending(key);
            pending.keep_expired_fields();
            if due.winner < now {
                swept.has_removed = true;
                pending.remove(Kind::Hash, field, origins);
                removed(field);
            } else if due.winner == NEVER || removal == Removal::Forced {
                // An expiry that has lost must not outlive the winner. After a confirmation it cannot, and writing the
                // winner again would only undo a concurrent change.
                pending.set_field_deadline(Kind::Hash, field, due.winner, origins);
            }
            pending.unschedule(scheduled, field, origins);
            if pending.pending.bytes > SWEPT_BYTES_MAX {
                break;
            }
        }
        swept
    }
}

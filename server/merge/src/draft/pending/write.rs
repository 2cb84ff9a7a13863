//! Changes the pending writes to one key.

use super::{Pending, Touched, bytes_of, kinds};
use crate::draft::addition::{Adder, Addition, addition};
use crate::effect::{Kind, Number};
use crate::hidden::NOTHING;
use crate::object::Object;
use crate::origin::Origins;
use crate::position;
use crate::stamp::NEVER;
use std::borrow::Cow;
use std::cell::OnceCell;

/// Number of written elements of a Bloom filter from which further ones are kept compactly.
const LOADED_MIN: usize = 256;

impl Pending<'_> {
    fn change(
        &mut self,
        kind: Kind,
        element: &[u8],
        origins: &Origins,
        change: impl FnOnce(&mut Touched),
    ) {
        self.bytes -= self.patches.clear();
        let is_inserted = kind == Kind::List && position::drafted_index(element).is_some();
        let before = if is_inserted {
            self.touched(kind, element).is_some_and(Touched::has_value)
        } else {
            self.is_visible(kind, element, origins)
        };
        self.used |= 1 << kind as u8;
        let cell = self.cells[kind as usize].get_or_insert(element, || {
            self.bytes += element.len();
            Touched::default()
        });
        self.bytes -= bytes_of(element, cell);
        change(cell);
        self.bytes += bytes_of(element, cell);
        let after = cell.has_value();
        if kind == Kind::Hash && before != after {
            self.fields_added += u32::from(after);
            cell.added = after.then_some(self.fields_added);
        }
        self.gain[kind as usize] += isize::from(after) - isize::from(before);
    }

    /// Removes the key: all observed content, and the pending writes.
    pub(crate) fn clear(&mut self) {
        self.is_cleared = true;
        self.keeps_expired_fields = false;
        self.has_removed_expired = false;
        self.swept = 0;
        self.types = 0;
        self.ttl = None;
        for kind in kinds(std::mem::take(&mut self.used)) {
            self.cells[kind as usize].clear();
        }
        self.loaded = None;
        self.cuts.clear();
        self.cut_kind = None;
        self.patches.clear();
        self.view = OnceCell::new();
        self.gain = [0; Kind::ALL.len()];
        self.bytes = 0;
    }

    /// Removes the key for a command that names it as a whole.
    pub(crate) fn replace(&mut self) {
        self.clear();
        self.is_replaced = true;
        self.keeps_ttl = false;
    }

    /// Removes the expired content, so that a new deadline cannot make it visible again.
    pub(crate) fn remove_expired(&mut self) {
        if !self.hide.is_nothing() && !self.is_cleared {
            self.has_removed_expired = true;
        }
    }

    /// Writes the type cell.
    pub(crate) fn create(&mut self, kind: Kind) {
        self.types |= kind.bit();
    }

    /// Prepares a write of this type: creates the key if needed, and removes hidden content of other types. Returns
    /// false if the key has another visible type.
    pub(crate) fn prepare_write(&mut self, kind: Kind, origins: &Origins) -> bool {
        let shown = self.kind(origins);
        if shown.is_some_and(|shown| shown != kind) {
            return false;
        }
        if shown.is_some() {
            self.remove_expired();
        } else if self.keeps_expired_fields && kind == Kind::Hash {
            // For clients this is a new key, which has no TTL.
            if self.visible_deadline(self.now).is_some() {
                self.ttl = Some(NEVER);
            }
        } else {
            // Creating a key removes all that was observed of it.
            let has_expired =
                self.has_removed_expired || (!self.hide.is_nothing() && !self.is_cleared);
            self.clear();
            self.has_removed_expired = has_expired;
        }
        let others = self
            .base_of(kind)
            .is_some_and(|base| base.has_other_type(kind));
        if others {
            self.swept |= kind.bit();
        }
        self.types &= kind.bit();
        for other in kinds(self.used).filter(|other| other.owner() != kind) {
            let cells = &mut self.cells[other as usize];
            if !cells.is_empty() {
                self.bytes -= cells
                    .iter()
                    .map(|(name, cell)| bytes_of(name, cell))
                    .sum::<usize>();
                cells.clear();
            }
            self.gain[other as usize] = 0;
        }
        if shown.is_none() {
            self.create(kind);
        }
        true
    }

    /// Writes an element of a Bloom filter compactly, if it is one of many in ascending order. Returns whether it did.
    fn load(&mut self, element: &[u8], value: &[u8], origins: &Origins) -> bool {
        let cells = &self.cells[Kind::Bloom as usize];
        if cells.len() < LOADED_MIN || cells.contains(element) {
            return false;
        }
        let is_new = !self.is_visible(Kind::Bloom, element, origins);
        if !self.loaded.get_or_insert_default().push(element, value) {
            return false;
        }
        self.bytes += element.len() + value.len();
        self.gain[Kind::Bloom as usize] += isize::from(is_new);
        true
    }

    pub(crate) fn put(&mut self, kind: Kind, element: &[u8], value: &[u8], origins: &Origins) {
        let is_loaded = kind == Kind::Bloom && self.load(element, value, origins);
        if !is_loaded {
            self.change(kind, element, origins, |cell| {
                *cell = Touched {
                    replaced: true,
                    put: Some(value.to_vec()),
                    addition: None,
                    added: cell.added,
                };
            });
        }
        self.set_field_deadline(kind, element, NEVER, origins);
        if let Some(view) = self.view.get_mut().filter(|view| view.kind == kind) {
            view.set_view(element, Some(value), origins);
        }
    }

    pub(crate) fn remove(&mut self, kind: Kind, element: &[u8], origins: &Origins) {
        self.change(kind, element, origins, |cell| {
            *cell = Touched {
                replaced: true,
                put: None,
                addition: None,
                added: cell.added,
            };
        });
        self.set_field_deadline(kind, element, NEVER, origins);
        if let Some(view) = self.view.get_mut().filter(|view| view.kind == kind) {
            view.set_view(element, None, origins);
        }
    }

    /// Returns the local contribution after adding `delta`, or `None` if the result has to be written as a value.
    pub(crate) fn addition(
        &self,
        kind: Kind,
        element: &[u8],
        delta: Number,
        adder: Adder,
        origins: &Origins,
    ) -> Option<Addition> {
        if !self.patches.is_empty() {
            return None;
        }
        let cell = self.touched(kind, element);
        if let Some(old) = cell.and_then(|cell| cell.addition) {
            return Some(Addition {
                sum: old.sum.checked_add(delta)?,
                folds: false,
                ..old
            });
        }
        let base = self
            .base_of(kind)
            .filter(|_| !cell.is_some_and(|cell| cell.replaced));
        // A sum that has expired does not continue.
        let has_lapsed = |base: &&Object| {
            let lapsed = base.lapsed_sums(kind, element, self.now, origins);
            adder.own.is_some_and(|own| lapsed.contains(&own))
        };
        let base = base.filter(|base| !has_lapsed(base));
        addition(base, kind, element, delta, adder, &self.hide, origins)
    }

    pub(crate) fn add(
        &mut self,
        kind: Kind,
        element: &[u8],
        addition: Addition,
        origins: &Origins,
    ) {
        let folded = self.base_of(kind).filter(|_| addition.folds);
        let value = folded.map(|base| base.cell(kind, element, origins).winner(&NOTHING, origins));
        self.change(kind, element, origins, |cell| {
            cell.addition = Some(addition);
            if let Some(value) = value {
                // Only a write or a removal of the value takes the contributions.
                cell.replaced = true;
                cell.put = value.map(Cow::into_owned);
            }
        });
        if let Some(mut view) = self.view.take() {
            view.set_view(
                element,
                self.read(kind, element, origins).as_deref(),
                origins,
            );
            self.view = view.into();
        }
    }
}

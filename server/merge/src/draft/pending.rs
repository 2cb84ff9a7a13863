//! The pending writes of a draft to one key, as an overlay on its object.

mod write;

use super::addition::{Addition, parts_with_addition};
use super::ascending::Ascending;
use super::name_map::NameMap;
use super::patches::Patches;
use crate::cell::Cell;
use crate::cell::counter::Parts;
use crate::context::Context;
use crate::effect::Kind;
use crate::hidden::Hidden;
use crate::object::{Object, Table};
use crate::origin::{OriginIndex, Origins};
use crate::patch::Patch;
use crate::stamp::{NEVER, Stamp};
use std::borrow::Cow;
use std::cell::OnceCell;

/// Pending writes to one element.
#[derive(Debug, Clone, Default)]
pub(crate) struct Touched {
    /// Whether the base's cell was overwritten or removed.
    pub(crate) replaced: bool,
    /// The new value.
    pub(crate) put: Option<Vec<u8>>,
    /// The pending addition.
    pub(crate) addition: Option<Addition>,
    /// For a field that the transaction has added, its number among those fields.
    pub(crate) added: Option<u32>,
}

impl Touched {
    /// Whether the element exists after the pending writes.
    pub(super) fn has_value(&self) -> bool {
        self.put.is_some() || self.addition.is_some()
    }
}

/// Pending writes to one key.
#[derive(Clone)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags")]
pub(crate) struct Pending<'o> {
    pub(crate) base: Option<&'o Object>,
    /// Set if the key becomes a copy by reference. `base` is then the source, and only the deadline may be written.
    pub(crate) reference: Option<Reference<'o>>,
    /// Number of the change that created the key, or else of the first change to it. Orders the keys of the record.
    pub(crate) order: usize,
    pub(crate) now: Stamp,
    /// The content of the base that has expired or lost.
    pub(crate) hide: Hidden,
    /// Whether a command has removed or replaced the key as a whole (rule 24).
    pub(crate) is_replaced: bool,
    /// Whether that command has left the TTL as it was.
    pub(crate) keeps_ttl: bool,
    /// Whether the changes to a string only add to a HyperLogLog, and so merge like those to a set.
    pub(crate) adds_members: bool,
    /// Whether the base is absent or was removed entirely.
    pub(crate) is_cleared: bool,
    /// Whether expired content and the deadlines of the base have been removed.
    pub(crate) has_removed_expired: bool,
    /// Whether the base is a hash whose expired fields stay, even if it has no others.
    pub(super) keeps_expired_fields: bool,
    /// The local origin, if other masters may create the same fields.
    pub(super) creator: Option<OriginIndex>,
    /// Bit set of the types for which all other types were removed from the base.
    pub(crate) swept: u16,
    /// Bit set of the types whose type cell was written.
    pub(crate) types: u16,
    /// The written deadline.
    pub(crate) ttl: Option<Stamp>,
    /// Written elements, by type.
    pub(crate) cells: [NameMap<Touched>; Kind::ALL.len()],
    /// Bit set of the indexes at which `cells` or `gain` may have been changed. It seldom has more than one.
    pub(super) used: u16,
    /// Further written elements of a Bloom filter. An entry of the same name in `cells` is newer.
    loaded: Option<Box<Ascending>>,
    /// Removed ranges of the base's list or stream, as the names of their first and last elements.
    pub(crate) cuts: Vec<(Vec<u8>, Vec<u8>)>,
    /// The type from which they were removed.
    pub(super) cut_kind: Option<Kind>,
    /// Encoded patches to the base's string, or to an empty one. Writing the whole value discards them.
    pub(crate) patches: Patches,
    /// The visible elements as the transaction sees them. Built for the first read that amendments cannot serve, and
    /// updated from then on, so most transactions never copy the collection.
    pub(super) view: OnceCell<Box<Table>>,
    /// Number of amendments that ordered reads have placed so far.
    pub(super) placed: std::cell::Cell<usize>,
    /// Number of the base's fields that have expired.
    expired: OnceCell<usize>,
    /// Change in the number of visible elements relative to the base, by type.
    pub(super) gain: [isize; Kind::ALL.len()],
    /// Number of times that a field was added.
    pub(super) fields_added: u32,
    /// Size of the written names and values, in bytes.
    pub(crate) bytes: usize,
}

/// The stored collection that a key becomes a copy of.
#[derive(Clone, Copy)]
pub(crate) struct Reference<'o> {
    pub(crate) source: &'o Object,
    /// The object that the copy replaces.
    pub(crate) replaced: Option<&'o Object>,
    pub(crate) kind: Kind,
    pub(crate) moves: bool,
}

pub(super) fn bytes_of(name: &[u8], cell: &Touched) -> usize {
    name.len() + cell.put.as_ref().map_or(0, Vec::len)
}

/// Iterates over a bit set of types.
pub(super) fn kinds(mut set: u16) -> impl Iterator<Item = Kind> {
    std::iter::from_fn(move || {
        let kind = Kind::from_u8(set.trailing_zeros() as u8)?;
        set &= set - 1;
        Some(kind)
    })
}

impl<'o> Pending<'o> {
    pub(crate) fn new(base: Option<&'o Object>, now: Stamp, origins: &Origins) -> Self {
        Self {
            base,
            now,
            expired: OnceCell::new(),
            hide: base.map_or_default(|base| base.hidden(now)),
            is_replaced: false,
            keeps_ttl: false,
            adds_members: false,
            reference: None,
            order: 0,
            is_cleared: base.is_none_or(|base| base.has_only_expired_fields(now, origins)),
            has_removed_expired: false,
            keeps_expired_fields: false,
            creator: None,
            swept: 0,
            types: 0,
            ttl: None,
            cells: [const { NameMap::new() }; Kind::ALL.len()],
            used: 0,
            loaded: None,
            cuts: Vec::new(),
            cut_kind: None,
            patches: Patches::default(),
            view: OnceCell::new(),
            placed: std::cell::Cell::new(0),
            gain: [0; Kind::ALL.len()],
            fields_added: 0,
            bytes: 0,
        }
    }

    /// Returns the base unless its cells of this type were removed.
    pub(super) fn base_of(&self, kind: Kind) -> Option<&'o Object> {
        if self.is_cleared || self.swept & !kind.bit() != 0 {
            None
        } else {
            self.base
        }
    }

    pub(crate) fn patches(&self) -> impl Iterator<Item = Patch<'_>> {
        self.patches
            .iter()
            .filter_map(|(_, bytes)| Patch::decode(bytes))
    }

    pub(super) fn touched(&self, kind: Kind, element: &[u8]) -> Option<&Touched> {
        self.cells[kind as usize].get(element)
    }

    /// Returns the written value of an element that is not in `cells`.
    #[inline]
    fn loaded_value(&self, kind: Kind, element: &[u8]) -> Option<&[u8]> {
        let value = self.loaded.as_ref()?.get(element)?;
        (kind == Kind::Bloom && self.touched(kind, element).is_none()).then_some(value)
    }

    /// Iterates over the written elements of a Bloom filter that are not in `cells`.
    pub(super) fn loaded(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let all = self.loaded.iter().flat_map(|loaded| loaded.iter());
        all.filter(|(name, _)| self.touched(Kind::Bloom, name).is_none())
    }

    fn is_visible(&self, kind: Kind, element: &[u8], origins: &Origins) -> bool {
        let touched = self.touched(kind, element);
        if touched.is_some_and(Touched::has_value) || self.loaded_value(kind, element).is_some() {
            return true;
        }
        !touched.is_some_and(|cell| cell.replaced)
            && !self.is_cut(kind, element, origins)
            && self.base_of(kind).is_some_and(|base| {
                match kind {
                    // Reading a string may have to format a number, or to apply patches.
                    Kind::String => base.cell(kind, element, origins).is_visible(&self.hide),
                    _ => base.element(kind, element, self.now, origins).is_some(),
                }
            })
    }

    /// Returns the parts of an element that are visible to the transaction.
    pub(crate) fn parts(&self, kind: Kind, element: &[u8], origins: &Origins) -> Parts<'_> {
        let touched = self.touched(kind, element);
        let base = self
            .base_of(kind)
            .filter(|_| !touched.is_some_and(|cell| cell.replaced))
            .filter(|_| !self.is_cut(kind, element, origins))
            .filter(|base| !base.has_expired(kind, element, self.now, origins));
        if kind == Kind::String && touched.is_none() {
            let parts = match base {
                Some(base) => base.parts(kind, element, &self.hide, origins),
                None => Parts::of(None),
            };
            if self.patches.is_empty() {
                return parts;
            }
            let mut text = parts.shown(kind).unwrap_or_default().into_owned();
            for patch in self.patches() {
                patch.apply(&mut text);
            }
            return Parts::of(Some(text.into()));
        }
        let view = base.map_or_else(Cell::default, |base| {
            let lasting = base.lasting_sums(kind, element, self.now, origins);
            lasting.unwrap_or_else(|| base.cell(kind, element, origins))
        });
        let view = view.contenders(kind, &self.hide);
        match touched {
            None => view.parts(&self.hide, origins),
            Some(cell) => {
                let mut parts = parts_with_addition(&view, cell.addition, &self.hide, origins);
                parts.value = cell.put.as_deref().map(Cow::Borrowed).or(parts.value);
                parts
            }
        }
    }

    /// Reads an element as the transaction sees it.
    pub(crate) fn read(
        &self,
        kind: Kind,
        element: &[u8],
        origins: &Origins,
    ) -> Option<Cow<'_, [u8]>> {
        if let Some(value) = self.loaded_value(kind, element) {
            return Some(value.into());
        }
        match self.touched(kind, element) {
            Some(Touched {
                replaced: true,
                put: Some(value),
                addition: None,
                ..
            }) => Some(value.into()),
            None if self.patches.is_empty() && self.cuts.is_empty() => self
                .base_of(kind)?
                .element(kind, element, self.now, origins),
            _ => self.parts(kind, element, origins).shown(kind),
        }
    }

    pub(crate) fn count(&self, kind: Kind, origins: &Origins) -> usize {
        if kind == Kind::String && !self.patches.is_empty() {
            return 1;
        }
        if let Some(view) = self.view_of(kind) {
            return view.shown().len();
        }
        let base = self.base_of(kind).map_or(0, |base| {
            let expired = || base.expired_count(kind, self.now, origins);
            let expired = (kind == Kind::Hash).then(|| *self.expired.get_or_init(expired));
            base.count_after(kind, &self.hide) - expired.unwrap_or(0)
        });
        base.saturating_add_signed(self.gain[kind as usize])
    }

    /// Returns the visible type.
    pub(crate) fn kind(&self, origins: &Origins) -> Option<Kind> {
        if self.keeps_expired_fields {
            let is_shown =
                self.surely_has_more_fields_than(0) || self.count(Kind::Hash, origins) > 0;
            return is_shown.then_some(Kind::Hash);
        }
        // Writes that neither create nor shrink a key leave its type as it is.
        if self.view.get().is_none()
            && self.types == 0
            && self.swept == 0
            && !self.is_cleared
            && kinds(self.used).all(|kind| self.gain[kind as usize] >= 0)
        {
            return self.base?.kind_after(&self.hide, origins);
        }
        if self.is_cleared {
            // Only the type that was created last can have elements.
            let kind = Kind::from_u8(self.types.trailing_zeros() as u8)?;
            return (self.count(kind, origins) > 0).then_some(kind);
        }
        // Writing another type would have cleared the key, or written a type cell.
        if self.types == 0
            && self.swept == 0
            && let Some(base) = self.base
            && let Some(only) = base.kind_after(&self.hide, origins)
            && !base.has_other_type(only)
        {
            return self.has_visible(only, origins).then_some(only);
        }
        let mut best = None;
        for kind in Kind::ALL.into_iter().filter(|kind| kind.owner() == *kind) {
            if !self.has_visible(kind, origins) {
                continue;
            }
            // A type written by this transaction is newer than any other.
            let here = self.types & kind.bit() != 0;
            let born = if here {
                None
            } else {
                self.base_of(kind)
                    .and_then(|base| base.born(kind, &self.hide, origins))
            };
            let rank = (here, born.unwrap_or_default());
            if best.is_none_or(|(_, other)| rank > other) {
                best = Some((kind, rank));
            }
        }
        best.map(|(kind, _)| kind)
    }

    /// Whether any element of a type is visible.
    fn has_visible(&self, kind: Kind, origins: &Origins) -> bool {
        let gain = self.gain[kind as usize];
        match (self.view_of(kind), self.base_of(kind)) {
            (Some(view), _) => !view.shown().is_empty(),
            (None, None) => gain > 0,
            (None, Some(base)) if gain >= 0 => gain > 0 || base.has_visible(kind, &self.hide),
            (None, Some(_)) => self.count(kind, origins) > 0,
        }
    }

    pub(crate) fn visible_deadline(&self, now: Stamp) -> Option<Stamp> {
        match self.ttl {
            Some(NEVER) => None,
            Some(deadline) => Some(deadline),
            None if self.is_cleared => None,
            None => self.base?.visible_deadline(now),
        }
    }

    fn view_of(&self, kind: Kind) -> Option<&Table> {
        self.view
            .get()
            .map(|view| &**view)
            .filter(|view| view.kind == kind)
    }

    /// Returns all visible elements. `kind` must be the visible type.
    pub(crate) fn view(&self, kind: Kind, origins: &Origins) -> &Table {
        self.view.get_or_init(|| {
            let base = self.base_of(kind);
            let base = base.map(|base| base.view(kind, self.now, origins));
            let mut view = base.map_or_else(|| Table::new(kind), Cow::into_owned);
            for (first, last) in &self.cuts {
                view.cut((first, last), Context::Everything, origins);
            }
            for (name, _) in self.cells[kind as usize].iter() {
                view.set_view(name, self.read(kind, name, origins).as_deref(), origins);
            }
            for (name, value) in self.loaded() {
                view.set_view(name, Some(value), origins);
            }
            Box::new(view)
        })
    }
}

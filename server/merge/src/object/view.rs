//! A key as clients see it at a given time (merge-model.md, rules 1, 9, 11 and 12).

use super::general::General;
use super::head::TypeDot;
use super::small::Small;
use super::table::{Table, TableBuilder};
use super::walk::Walk;
use super::{Form, Object, packed};
use crate::cell::counter::Parts;
use crate::cell::{Cell, Rank, rank};
use crate::collection::leaf::Pair;
use crate::effect::{CellId, Kind};
use crate::hidden::{Hidden, NOTHING};
use crate::origin::{Dot, OriginIndex, Origins};
use crate::position::Side;
use crate::stamp::Stamp;
use std::borrow::Cow;

impl Object {
    /// Returns the visible type, or `None` if the key is not visible.
    pub fn kind(&self, now: Stamp, origins: &Origins) -> Option<Kind> {
        self.kind_beside(&self.hidden(now), now, origins)
    }

    /// Like [`kind`](Self::kind), for a caller that knows what is hidden at `now`.
    #[inline]
    pub(crate) fn kind_beside(&self, hide: &Hidden, now: Stamp, origins: &Origins) -> Option<Kind> {
        if let Form::Small(small) = self.form()
            && hide.is_nothing()
        {
            return Some(small.kind());
        }
        let kind = self.kind_after(hide, origins);
        kind.filter(|kind| *kind != Kind::Hash || !self.has_only_expired_fields(now, origins))
    }

    pub(crate) fn kind_after(&self, hide: &Hidden, origins: &Origins) -> Option<Kind> {
        let general = match self.form() {
            Form::Packed(bytes) => {
                if let Some((stamp, _)) = packed::plain_value(bytes) {
                    return (stamp > hide.least()).then_some(Kind::String);
                }
                let visible = packed::Scalar::read(bytes).cell().is_visible(hide);
                return visible.then_some(Kind::String);
            }
            Form::Counted(_) => {
                return self.has_visible(Kind::String, hide).then_some(Kind::String);
            }
            Form::Small(small) => {
                return (small.visible_count(small.kind(), hide) > 0).then(|| small.kind());
            }
            Form::General(general) => general,
        };
        if let [only]
        | [
            only,
            Table {
                kind: Kind::FieldExpiry,
                ..
            },
        ] = &general.tables[..]
        {
            return only.is_visible(hide).then_some(only.kind);
        }
        let mut found: Option<(Kind, Option<Rank>)> = None;
        for kind in Kind::ALL {
            if !general.has_visible(kind, hide) {
                continue;
            }
            let born = self.born(kind, hide, origins);
            if found.is_none_or(|(_, best)| born.unwrap_or_default() > best.unwrap_or_default()) {
                found = Some((kind, born));
            }
        }
        found.map(|(kind, _)| kind)
    }

    /// Whether any content has neither expired nor lost.
    pub fn shows_any(&self, now: Stamp) -> bool {
        self.shows_beside(&self.hidden(now))
    }

    pub(crate) fn shows_beside(&self, hide: &Hidden) -> bool {
        Kind::ALL.iter().any(|kind| self.has_visible(*kind, hide))
    }

    /// Returns the records that have created the key. The sequence is 0 if it is unknown.
    pub fn creations(&self) -> impl Iterator<Item = Dot> + '_ {
        self.type_writes().map(|one| Dot {
            sequence: one.created(),
            ..one.dot
        })
    }

    /// Whether this origin created the key, with a record after `sequence`.
    #[inline]
    pub fn is_created_after(&self, origin: OriginIndex, sequence: u64) -> bool {
        let is_new = |one: &TypeDot| one.dot.origin == origin && one.created() > sequence;
        let is_only = |one: &TypeDot| is_new(one) && !one.is_absence();
        match self.form() {
            Form::Packed(bytes) => packed::type_write(bytes).is_some_and(|one| is_only(&one)),
            Form::Small(small) => is_only(&small.born()),
            Form::General(general) if let [one] = &general.types[..] => is_only(one),
            _ => self.type_writes().next().is_some() && self.type_writes().all(|one| is_new(&one)),
        }
    }

    /// Returns the highest rank among the live writes of a type cell.
    pub(crate) fn born(&self, kind: Kind, hide: &Hidden, origins: &Origins) -> Option<Rank> {
        self.type_writes()
            .filter(|one| one.kind == kind && hide.shows(one.dot.origin, one.stamp))
            .map(|one| rank(one.dot, one.stamp, origins))
            .max()
    }

    /// Whether the key has visible content of this type and nothing else: no other type, and nothing expired.
    pub fn is_only(&self, kind: Kind, now: Stamp) -> bool {
        self.hidden(now).is_nothing()
            && self.has_visible(kind, &NOTHING)
            && !self.has_other_than(kind)
    }

    pub(crate) fn has_visible(&self, kind: Kind, hide: &Hidden) -> bool {
        match self.form() {
            Form::Packed(bytes) => {
                kind == Kind::String && packed::Scalar::read(bytes).cell().is_visible(hide)
            }
            Form::Counted(counted) => {
                kind == Kind::String && (hide.is_nothing() || counted.cell().is_visible(hide))
            }
            Form::Small(small) => kind == small.kind() && small.visible_count(kind, hide) > 0,
            Form::General(general) => general.has_visible(kind, hide),
        }
    }

    /// Whether the key has visible content, ignoring expiry. `DBSIZE` counts these keys.
    #[inline]
    pub fn has_content(&self) -> bool {
        match self.form() {
            Form::Packed(bytes) => packed::has_content(bytes),
            Form::Counted(_) | Form::Small(_) => true,
            Form::General(general) => general.tables.iter().any(|table| match table.kind {
                // To tell that a collection has lost would take a look at each element.
                Kind::String => table.is_visible(&self.hidden(0)),
                _ => table.is_visible(&NOTHING),
            }),
        }
    }

    /// Whether the object has anything besides the elements of this type.
    pub(crate) fn has_other_than(&self, kind: Kind) -> bool {
        self.has_other_type(kind) || self.has_field_expiry()
    }

    /// Whether the object has content of another type, visible or not.
    pub(crate) fn has_other_type(&self, kind: Kind) -> bool {
        match self.form() {
            Form::Packed(bytes) => kind != Kind::String && !packed::is_void(bytes),
            Form::Counted(_) => kind != Kind::String,
            Form::Small(small) => small.kind() != kind,
            Form::General(general) => {
                (general.types.iter()).any(|one| one.kind != kind && !one.is_absence())
                    || general
                        .tables
                        .iter()
                        .any(|table| table.kind.owner() != kind)
            }
        }
    }

    /// Iterates over every live write with its cell. Instances with equal version vectors must agree on these.
    pub fn dots(&self) -> impl Iterator<Item = (CellId<'_>, Dot)> + '_ {
        let types = self.type_cells().map(|one| (one.cell(), one.dot));
        let ttl = self.ttl_dots().map(|dot| (CellId::Ttl, dot));
        let elements = Kind::ALL.into_iter().flat_map(move |kind| {
            self.cells(kind).flat_map(move |(name, cell)| {
                let dots = cell.dots.into_iter();
                dots.map(move |one| (CellId::Element(kind, name), one.dot))
            })
        });
        types.chain(ttl).chain(elements)
    }

    /// Whether the cell holds anything, visible or not.
    pub(crate) fn has_cell(&self, cell: &CellId<'_>, origins: &Origins) -> bool {
        match cell {
            CellId::Element(kind, element) => !self.cell(*kind, element, origins).is_void(),
            CellId::Ttl => self.ttl_writes().next().is_some(),
            CellId::Type(_) | CellId::Absence => self.type_cells().any(|one| one.cell() == *cell),
        }
    }

    pub(crate) fn cell(&self, kind: Kind, element: &[u8], origins: &Origins) -> Cell<'_> {
        match self.form() {
            Form::Packed(bytes) if kind == Kind::String && element.is_empty() => {
                packed::Scalar::read(bytes).cell()
            }
            Form::Counted(counted) if kind == Kind::String && element.is_empty() => counted.cell(),
            Form::Packed(_) | Form::Counted(_) => Cell::default(),
            Form::Small(small) => small
                .find(kind, element)
                .map_or_else(Cell::default, |row| row.cell()),
            Form::General(general) => general.cell(kind, element, origins),
        }
    }

    /// Returns the value of a key that is a string. Numbers are formatted as in Redis.
    pub fn string<'a>(&'a self, now: Stamp, origins: &Origins) -> Option<Cow<'a, [u8]>> {
        let hide = &self.hidden(now);
        if let Form::Packed(bytes) = self.form() {
            if let Some((stamp, value)) = packed::plain_value(bytes) {
                return (stamp > hide.least()).then_some(Cow::Borrowed(value));
            }
            let cell = packed::Scalar::read(bytes).cell();
            return cell.read(Kind::String, hide, origins);
        }
        if self.kind_after(hide, origins) != Some(Kind::String) {
            return None;
        }
        self.element_after(Kind::String, &[], hide, origins)
    }

    /// Returns a field's value, an empty slice for a set member, or a score as eight little-endian bytes. The caller
    /// must have checked the key's [`kind`](Self::kind).
    pub fn element<'a>(
        &'a self,
        kind: Kind,
        element: &[u8],
        now: Stamp,
        origins: &Origins,
    ) -> Option<Cow<'a, [u8]>> {
        let value = self.element_after(kind, element, &self.hidden(now), origins);
        if kind != Kind::Hash || value.is_none() || self.next_field_expiry() >= now {
            return value;
        }
        let value = self.lasting_value(kind, element, now, origins).or(value);
        value.filter(|_| !self.has_expired(kind, element, now, origins))
    }

    fn element_after<'a>(
        &'a self,
        kind: Kind,
        element: &[u8],
        hide: &Hidden,
        origins: &Origins,
    ) -> Option<Cow<'a, [u8]>> {
        if let Some(table) = self.patched(kind) {
            return table.text(hide, origins);
        }
        let value = match self.form() {
            Form::Small(small) if hide.is_nothing() => {
                small.find(kind, element).map(|row| row.value)
            }
            Form::General(general) if hide.is_nothing() => {
                let table = general.table(kind)?;
                table.shown().value(&table.target(element, origins))
            }
            _ => return self.cell(kind, element, origins).read(kind, hide, origins),
        };
        value.map(Cow::Borrowed)
    }

    /// Iterates over the visible elements of a type with their values, in the order in which they are stored.
    pub fn elements<'a>(
        &'a self,
        kind: Kind,
        now: Stamp,
        origins: &'a Origins,
    ) -> impl Iterator<Item = (&'a [u8], Cow<'a, [u8]>)> + 'a {
        self.walk(kind, now, origins)
    }

    /// Returns the iterator of [`elements`](Self::elements).
    pub(crate) fn walk<'a>(&'a self, kind: Kind, now: Stamp, origins: &'a Origins) -> Walk<'a> {
        if self.is_as_stored(kind, now) {
            if let Some(small) = self.small(kind) {
                return Walk::of_leaf(small.leaf());
            }
            if let Some(table) = self.table(kind) {
                return Walk::of_tree(table.shown());
            }
        }
        self.compute_elements(kind, now, origins)
    }

    /// Whether all elements of a type are visible, and have the values that are stored with them.
    fn is_as_stored(&self, kind: Kind, now: Stamp) -> bool {
        kind != Kind::String && self.hidden(now).is_nothing() && self.next_field_expiry() >= now
    }

    #[inline(never)]
    fn compute_elements<'a>(&'a self, kind: Kind, now: Stamp, origins: &'a Origins) -> Walk<'a> {
        let hidden = self.hidden(now);
        let hide = &hidden;
        let patched = self.patched(kind);
        let text = patched.and_then(|table| table.text(hide, origins));
        let whole = self
            .table(kind)
            .filter(|_| hide.is_nothing() && patched.is_none());
        let small = self.small(kind).filter(|_| hide.is_nothing());
        let cells = (whole.or(patched).is_none() && small.is_none()).then(|| self.cells(kind));
        let filtered = cells.into_iter().flatten().filter_map(move |(name, cell)| {
            cell.read(kind, &hidden, origins).map(|value| (name, value))
        });
        let live = self.few_live_fields(kind, now, origins);
        let whole = if live.is_some() { None } else { whole };
        let live = live.unwrap_or_default().into_iter();
        let rows = whole.into_iter().flat_map(|table| table.shown().iter());
        let is_due = self.next_field_expiry() < now;
        let elements = rows
            .chain(small.into_iter().flat_map(Small::rows))
            .map(|row| (row.name, Cow::Borrowed(row.value)))
            .chain(filtered)
            .chain(text.map(|text| (&[][..], text)))
            .filter(move |(name, _)| !is_due || !self.has_expired(kind, name, now, origins))
            .chain(live.map(|(name, value)| (name, Cow::Borrowed(value))))
            .map(move |(name, value)| {
                let lasting = is_due.then(|| self.lasting_value(kind, name, now, origins));
                (name, lasting.flatten().unwrap_or(value))
            });
        Walk::Computed(Box::new(elements))
    }

    /// Calls `each` with the [`elements`](Self::elements), without keeping a large collection in memory.
    pub fn for_each_element(
        &self,
        kind: Kind,
        now: Stamp,
        origins: &Origins,
        mut each: impl FnMut(&[u8], &[u8]),
    ) {
        let is_as_stored = self.is_as_stored(kind, now);
        match self.table(kind).filter(|_| is_as_stored) {
            Some(table) => {
                table.shown().visit(0..usize::MAX, Side::Left, &mut |row| {
                    each(row.name, row.value);
                    true
                });
            }
            None => self
                .elements(kind, now, origins)
                .for_each(|(name, value)| each(name, &value)),
        }
    }

    /// Returns the memory usage in bytes with all leaves loaded; an estimate if some are on disk.
    pub(crate) fn loaded_bytes(&self, kind: Kind) -> usize {
        let paged = self.table(kind).filter(|table| table.has_pages());
        paged.map_or(0, Table::loaded_bytes).max(self.heap_bytes())
    }

    /// Returns the element at an end of a list, ignoring expiry.
    pub(crate) fn list_end(&self, side: Side) -> Option<Pair<'_>> {
        let Some(leaf) = self.small(Kind::List).map(Small::leaf) else {
            return self.table(Kind::List)?.shown().end(side);
        };
        let last = leaf.len().checked_sub(1)?;
        Some(leaf.pair(if side == Side::Left { 0 } else { last }))
    }

    /// Returns the object as a small collection of this type.
    fn small(&self, kind: Kind) -> Option<Small<'_>> {
        match self.form() {
            Form::Small(small) if small.kind() == kind => Some(small),
            _ => None,
        }
    }

    /// Returns the table of a string that has patches.
    #[inline]
    pub(crate) fn patched(&self, kind: Kind) -> Option<&Table> {
        if kind != Kind::String {
            return None;
        }
        self.table(kind).filter(|table| table.is_patched())
    }

    /// Returns the parts of an element that are visible.
    pub(crate) fn parts(
        &self,
        kind: Kind,
        element: &[u8],
        hide: &Hidden,
        origins: &Origins,
    ) -> Parts<'_> {
        match self.patched(kind) {
            Some(table) => Parts::of(table.text(hide, origins)),
            None => self.cell(kind, element, origins).parts(hide, origins),
        }
    }

    /// Returns the table of a type, if the object has the general form.
    #[inline]
    pub(super) fn table(&self, kind: Kind) -> Option<&Table> {
        match self.form() {
            Form::General(general) => general.table(kind),
            _ => None,
        }
    }

    /// Returns the elements of a type, if they take more than one leaf and none has expired.
    pub(crate) fn tree(&self, kind: Kind, now: Stamp) -> Option<&Table> {
        let table = self.table(kind)?;
        (table.shown().is_tree() && self.is_as_stored(kind, now)).then_some(table)
    }

    /// Returns the elements of a type that are visible at `now`.
    pub(crate) fn view(&self, kind: Kind, now: Stamp, origins: &Origins) -> Cow<'_, Table> {
        if let Some(live) = self.few_live_fields(kind, now, origins) {
            let mut view = Table::new(kind);
            for (field, value) in live {
                let lasting = self.lasting_value(kind, field, now, origins);
                view.set_view(field, lasting.as_deref().or(Some(value)), origins);
            }
            return Cow::Owned(view);
        }
        let mut view = self.view_after(kind, &self.hidden(now), origins);
        if self.has_field_expiry() {
            for (_, field) in self.due_fields(now) {
                if let Some(value) = self.lasting_value(kind, field, now, origins) {
                    view.to_mut().set_view(field, Some(&value), origins);
                }
            }
            for field in self.expired(kind, now, origins) {
                view.to_mut().set_view(field, None, origins);
            }
        }
        view
    }

    /// Returns the elements of a type that are visible.
    fn view_after(&self, kind: Kind, hide: &Hidden, origins: &Origins) -> Cow<'_, Table> {
        if hide.is_nothing()
            && let Some(table) = self.table(kind)
        {
            return Cow::Borrowed(table);
        }
        if hide.is_nothing()
            && let Some(small) = self.small(kind)
        {
            return Cow::Owned(small.table());
        }
        let mut seen = TableBuilder::new(kind);
        for (name, cell) in self.cells(kind) {
            if let Some(value) = cell.read(kind, hide, origins) {
                seen.push(name, &cell, Some(&value));
            }
        }
        Cow::Owned(seen.finish())
    }

    /// Iterates over all cells of a type in order, visible or not.
    pub(crate) fn cells(&self, kind: Kind) -> impl Iterator<Item = (&[u8], Cell<'_>)> {
        let single = match self.form() {
            Form::Packed(bytes) if kind == Kind::String => {
                Some((&[][..], packed::Scalar::read(bytes).cell()))
            }
            Form::Counted(counted) if kind == Kind::String => Some((&[][..], counted.cell())),
            _ => None,
        };
        let rows = self.table(kind).into_iter().flat_map(Table::rows);
        let rows = rows.chain(self.small(kind).into_iter().flat_map(Small::rows));
        let roster = self.small(Kind::Hash).filter(|_| kind == Kind::FieldExpiry);
        let rows = rows.chain(roster.and_then(Small::roster));
        single
            .into_iter()
            .filter(|(_, cell)| !cell.is_void())
            .chain(rows.map(|row| (row.name, row.cell())))
    }

    /// Returns the number of visible elements of a type. Takes constant time unless a deadline has passed.
    pub fn element_count(&self, kind: Kind, now: Stamp, origins: &Origins) -> usize {
        let count = self.count_after(kind, &self.hidden(now));
        if self.has_field_expiry() {
            count - self.expired_count(kind, now, origins)
        } else {
            count
        }
    }

    pub(crate) fn count_after(&self, kind: Kind, hide: &Hidden) -> usize {
        match self.form() {
            Form::Small(small) => small.visible_count(kind, hide),
            Form::General(general) => general
                .table(kind)
                .map_or(0, |table| table.visible_count(hide)),
            Form::Packed(_) | Form::Counted(_) => usize::from(self.has_visible(kind, hide)),
        }
    }
}

impl General {
    fn has_visible(&self, kind: Kind, hide: &Hidden) -> bool {
        self.table(kind).is_some_and(|table| table.is_visible(hide))
    }
}

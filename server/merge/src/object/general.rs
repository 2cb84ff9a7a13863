//! The general form of an object, which can hold any state of a key.

use super::head::{Names, TtlDot, TypeDot};
use super::packed::Scalar;
use super::table::Table;
use super::tally_slot::TallySlot;
use crate::cell::Cell;
use crate::cell::counter::Entry;
use crate::cell::written::UNWRITTEN;
use crate::codec::DecodeError;
use crate::context::Context;
use crate::effect::{CellId, Effect, Kind, Watermark, Watermarks};
use crate::end::End;
use crate::hidden::{Discarded, EVERYTHING, Hidden};
use crate::origin::{Dot, OriginIndex, OriginSet, Origins};
use crate::patch;
use crate::rivals::Rivals;
use crate::rules::{Rule, off};
use crate::stamp::Stamp;
use smallvec::SmallVec;

/// All cells of one key.
#[derive(Debug, Clone)]
pub(crate) struct General {
    pub(crate) key: Box<[u8]>,
    /// The writes of the type cells, and the absences.
    pub(crate) types: SmallVec<TypeDot, 1>,
    pub(crate) ttl: SmallVec<TtlDot, 1>,
    /// One table for each type that has elements, sorted by kind. The value of a string is the element with the empty
    /// name.
    pub(crate) tables: SmallVec<Table, 1>,
    pub(crate) store_flags: u8,
    pub(crate) tally: TallySlot,
}

/// Dot, stamp and context of the record that an effect belongs to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Writer<'a> {
    pub(crate) dot: Dot,
    pub(crate) stamp: Stamp,
    pub(crate) context: Context<'a>,
}

impl General {
    pub(crate) fn new(key: &[u8], flags: u8) -> Self {
        Self {
            key: key.into(),
            types: SmallVec::new(),
            ttl: SmallVec::new(),
            tables: SmallVec::new(),
            store_flags: flags,
            tally: TallySlot::default(),
        }
    }

    pub(crate) fn from_scalar(scalar: &Scalar<'_>, flags: u8) -> Self {
        let mut out = Self::new(scalar.key, flags);
        out.types.extend(scalar.type_write());
        out.ttl.extend(scalar.ttl_write());
        let cell = scalar.cell();
        if !cell.is_void() {
            out.tables.push(Table::of_string(&cell));
        }
        out
    }

    /// Returns the packed form, if it can hold the state.
    pub(crate) fn to_scalar(&self) -> Option<Scalar<'_>> {
        let cell = match &self.tables[..] {
            [] => Cell::default(),
            [table] if table.kind == Kind::String && !table.is_patched() => {
                table.rows().next()?.cell()
            }
            _ => return None,
        };
        let born = match &self.types[..] {
            [] => None,
            [one] if one.kind == Kind::String => Some((one.dot, one.stamp)),
            _ => return None,
        };
        let ttl = match &self.ttl[..] {
            [] => None,
            [one] => Some((one.dot, one.stamp, one.deadline)),
            _ => return None,
        };
        let value = match &cell.dots[..] {
            [] => None,
            [one] => Some((one.dot, one.stamp, one.value)),
            _ => return None,
        };
        let entry = match &cell.counts[..] {
            [] => None,
            [one] => Some(*one),
            _ => return None,
        };
        let fits = match self.types.first() {
            Some(one) if !one.is_absence() => one.expires_by(self.ttl.first()),
            _ => value.is_none() && ttl.is_none(),
        };
        fits.then_some(Scalar {
            names: Names::of(self.types.first(), self.ttl.first()),
            born,
            value,
            ttl,
            entry,
            key: &self.key,
        })
    }

    /// Whether it has at most one type and one TTL.
    pub(super) fn has_single_writes(&self) -> bool {
        self.types.len() <= 1 && self.ttl.len() <= 1
    }

    pub(crate) fn is_void(&self) -> bool {
        self.types.is_empty() && self.ttl.is_empty() && self.tables.is_empty()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let mut bytes = size_of::<Self>() + self.key.len();
        if self.types.spilled() {
            bytes += self.types.capacity() * size_of::<TypeDot>();
        }
        if self.ttl.spilled() {
            bytes += self.ttl.capacity() * size_of::<TtlDot>();
        }
        if self.tables.spilled() {
            bytes += self.tables.capacity() * size_of::<Table>();
        }
        bytes + self.tables.iter().map(Table::heap_bytes).sum::<usize>()
    }

    pub(crate) fn table(&self, kind: Kind) -> Option<&Table> {
        self.tables.iter().find(|table| table.kind == kind)
    }

    pub(crate) fn table_mut(&mut self, kind: Kind) -> &mut Table {
        self.tally.clear();
        let at = self.tables.iter().position(|table| table.kind >= kind);
        let at = at.unwrap_or(self.tables.len());
        if self.tables.get(at).is_none_or(|table| table.kind != kind) {
            self.tables.insert(at, Table::new(kind));
        }
        &mut self.tables[at]
    }

    pub(crate) fn cell(&self, kind: Kind, element: &[u8], origins: &Origins) -> Cell<'_> {
        self.table(kind)
            .and_then(|table| table.find(element, origins))
            .map_or_else(Cell::default, |row| row.cell())
    }

    /// Returns the largest stamp of the content, which may be that of removed content.
    pub(crate) fn newest(&self) -> Stamp {
        let types = self.types.iter().filter(|one| !one.is_absence());
        let types = types.map(|one| one.stamp);
        let tables = self.tables.iter().map(Table::newest);
        types.chain(tables).max().unwrap_or(0)
    }

    /// Whether any of these origins may have contributed to a cell.
    pub(crate) fn is_counted_by(&self, origins: OriginSet) -> bool {
        self.tables.iter().any(|table| table.is_counted_by(origins))
    }

    /// Whether any cell has a dead contribution.
    pub(crate) fn has_dead(&self) -> bool {
        self.tables.iter().any(Table::has_dead)
    }

    /// Applies an effect that has passed [`check`], and therefore cannot fail halfway.
    pub(crate) fn apply(
        &mut self,
        effect: &Effect<'_>,
        from: Writer<'_>,
        origins: &Origins,
    ) -> Rivals {
        let mut rivals = Rivals::Absent;
        let context = from.context;
        if !effect.watermarks().is_empty() {
            // Watermarks come first. They mark the contributions to remember; the removal drops all other observed
            // ones.
            let is_flush = effect.key().is_none();
            self.apply_watermark(effect.watermarks(), is_flush, from, origins);
        }
        match effect {
            Effect::Flush { .. } => self.remove_everything(context, origins),
            Effect::Clear { .. } | Effect::Copy { .. } => {
                self.remove_key(&EVERYTHING, context, origins);
            }
            Effect::Expire { end, .. } => self.remove_key(&Hidden::up_to(*end), context, origins),
            Effect::Discard { hidden, .. } => {
                let discarded = Discarded::decode(hidden, origins).expect("it was checked before");
                self.discard(&discarded, context, origins);
            }
            Effect::Others { kind, .. } => {
                if off(Rule::Types) {
                    return rivals;
                }
                self.remove_others(*kind, context, origins);
            }
            Effect::Put { cell, value, .. } => rivals = self.put(cell, value, from, origins),
            Effect::Remove { cell, .. } => rivals = self.remove(cell, context, origins),
            Effect::Cut { first, last, .. } => {
                let list = self
                    .tables
                    .iter_mut()
                    .find(|table| table.kind == Kind::List);
                if let Some(list) = list {
                    rivals = list.cut((first, last), context, origins);
                }
            }
            Effect::Add {
                kind,
                element,
                start,
                sum,
                ..
            } => {
                let entry = Entry::of_increment(*start, *sum, (from.dot, from.stamp));
                let table = self.table_mut(*kind);
                rivals = table.add(element, from.dot.origin, entry, context, origins);
            }
            Effect::SetString {
                value,
                deadline,
                generation,
                ..
            } => {
                self.remove_everything(context, origins);
                let set = Scalar::set(&[], value, *deadline, *generation, (from.dot, from.stamp));
                self.types.retain(|one| one.dot != from.dot);
                self.types.extend(set.type_write());
                self.ttl.retain(|one| one.dot != from.dot);
                self.ttl.extend(set.ttl_write());
                let stamp = set.newest();
                let cell = CellId::Element(Kind::String, &[]);
                rivals = self.put(&cell, value, Writer { stamp, ..from }, origins);
            }
        }
        self.tidy();
        rivals
    }

    fn remove_everything(&mut self, context: Context<'_>, origins: &Origins) {
        self.remove_key(&EVERYTHING, context, origins);
        self.types.retain(|one| !context.covers(one.dot));
    }

    /// Removes the observed TTLs, and the observed types and content in `which`.
    fn remove_key(&mut self, which: &Hidden, context: Context<'_>, origins: &Origins) {
        self.types.retain(|one| {
            one.is_absence() || !context.covers(one.dot) || which.shows(one.dot.origin, one.stamp)
        });
        self.ttl.retain(|one| !context.covers(one.dot));
        for table in &mut self.tables {
            table.remove_all(context, which, origins);
        }
    }

    fn discard(&mut self, discarded: &Discarded, context: Context<'_>, origins: &Origins) {
        let Discarded { content, kept } = discarded;
        self.types
            .retain(|one| one.is_absence() || !context.covers(one.dot));
        let lasts = |ttl: &TtlDot| {
            !kept.is_none() && ttl.applies_to(*kept) && ttl.deadline > content.most()
        };
        self.ttl
            .retain(|one| !context.covers(one.dot) || lasts(one));
        for table in &mut self.tables {
            table.remove_all(context, content, origins);
        }
    }

    fn remove_others(&mut self, kept: Kind, context: Context<'_>, origins: &Origins) {
        self.types
            .retain(|one| one.is_absence() || one.kind == kept || !context.covers(one.dot));
        for table in self.tables.iter_mut().filter(|it| it.kind.owner() != kept) {
            table.remove_all(context, &EVERYTHING, origins);
        }
    }

    fn put(
        &mut self,
        cell: &CellId<'_>,
        value: &[u8],
        from: Writer<'_>,
        origins: &Origins,
    ) -> Rivals {
        let Writer {
            dot,
            stamp,
            context,
        } = from;
        match cell {
            CellId::Type(_) | CellId::Absence => {
                self.types.retain(|one| {
                    one.cell() != *cell || (!context.covers(one.dot) && one.dot != dot)
                });
                self.types.extend(TypeDot::new(cell, value, (dot, stamp)));
            }
            CellId::Ttl => {
                self.ttl
                    .retain(|one| !context.covers(one.dot) && one.dot != dot);
                self.ttl.extend(TtlDot::new(value, (dot, stamp)));
            }
            CellId::Element(Kind::String, element) => {
                return self.table_mut(Kind::String).put_text(
                    element,
                    context,
                    (dot, stamp),
                    value,
                    origins,
                );
            }
            CellId::Element(kind, element) => {
                let table = self.table_mut(*kind);
                let rivals = table.put(element, context, (dot, stamp), value, origins);
                if *kind != Kind::FieldExpiry {
                    return rivals;
                }
                if let Some(field) = cell.expiring_field() {
                    return Rivals::possible_if(
                        rivals == Rivals::Possible || self.has_unseen_value(field, from, origins),
                    );
                }
            }
        }
        Rivals::Absent
    }

    /// Whether a field has a value that a writer had not observed.
    fn has_unseen_value(&self, field: &[u8], from: Writer<'_>, origins: &Origins) -> bool {
        if matches!(from.context, Context::Everything) {
            return false;
        }
        let mut values = self.cell(Kind::Hash, field, origins).dots.into_iter();
        values.any(|one| one.dot != from.dot && !from.context.covers(one.dot))
    }

    fn remove(&mut self, cell: &CellId<'_>, context: Context<'_>, origins: &Origins) -> Rivals {
        match cell {
            CellId::Type(_) | CellId::Absence => {
                self.types
                    .retain(|one| one.cell() != *cell || !context.covers(one.dot));
            }
            CellId::Ttl => self.ttl.retain(|one| !context.covers(one.dot)),
            CellId::Element(kind, element) => {
                if let Some(table) = self.tables.iter_mut().find(|table| table.kind == *kind) {
                    return table.remove(element, context, origins);
                }
            }
        }
        Rivals::Absent
    }

    fn apply_watermark(
        &mut self,
        watermarks: Watermarks<'_>,
        flush: bool,
        from: Writer<'_>,
        origins: &Origins,
    ) {
        let naive = off(Rule::Watermarks);
        let each = |key: &[u8], cell: CellId<'_>, watermark: Watermark| {
            let Some(origin) = origins.get(&watermark.origin) else {
                return;
            };
            if flush && key != &*self.key {
                return;
            }
            let CellId::Element(kind, element) = cell else {
                return;
            };
            let whose = (origin, origins.is_complete(origin));
            let counted = |table: &&mut Table| table.kind == kind && kind != Kind::List;
            match self.tables.iter_mut().find(counted) {
                Some(table) if naive => {
                    let context = from.context;
                    table.apply_watermark_naively(element, origin, &watermark, context, origins);
                }
                Some(table) => {
                    table.apply_watermark(element, whose, &watermark, from.dot, origins);
                }
                None => {}
            }
        };
        let checked = watermarks.for_each(each);
        debug_assert!(checked.is_ok(), "watermarks were checked before");
    }

    /// Drops the dead contributions that `goes` accepts.
    pub(crate) fn drop_dead(&mut self, goes: &mut dyn FnMut(OriginIndex, &Entry) -> bool) {
        for table in &mut self.tables {
            table.drop_dead(goes);
        }
        self.tidy();
    }

    /// Drops empty tables, and the room that concurrent types and TTLs have taken.
    pub(crate) fn tidy(&mut self) {
        if self.types.spilled() || self.ttl.spilled() {
            self.types.shrink_to_fit();
            self.ttl.shrink_to_fit();
        }
        if self.tables.iter().any(Table::is_empty) {
            self.tables.retain(|table| !table.is_empty());
        }
    }
}

/// Validates an effect, so that applying it cannot fail.
pub(crate) fn check(effect: &Effect<'_>) -> Result<(), DecodeError> {
    let bad = |what| DecodeError { what, offset: 0 };
    match effect {
        Effect::Put {
            cell: cell @ (CellId::Type(_) | CellId::Absence),
            value,
            ..
        } if TypeDot::new(cell, value, UNWRITTEN).is_none() => return Err(bad("generation")),
        Effect::Discard { hidden, .. } => drop(Discarded::decode(hidden, &Origins::default())?),
        Effect::Put {
            cell: CellId::Ttl,
            value,
            ..
        } if End::decode(value).is_none() => {
            return Err(bad("end of a key"));
        }
        Effect::Put {
            cell: CellId::Element(Kind::Zset, _),
            value,
            ..
        } if value.len() != 8 => {
            return Err(bad("score of eight bytes"));
        }
        Effect::Put {
            cell: CellId::Element(Kind::String, element),
            ..
        } if !patch::is_element(element) => {
            return Err(bad("name of a patch"));
        }
        Effect::Remove {
            cell: CellId::Element(Kind::String, element),
            ..
        }
        | Effect::Add {
            kind: Kind::String,
            element,
            ..
        } if !element.is_empty() => {
            return Err(bad("string without element name"));
        }
        Effect::Add {
            kind: Kind::List, ..
        } => {
            return Err(bad("contribution to a number"));
        }
        _ => {}
    }
    let watermarks = effect.watermarks();
    if watermarks.is_empty() {
        Ok(())
    } else {
        watermarks.for_each(|_, _, _| {})
    }
}

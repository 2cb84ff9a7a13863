//! All cells of one key at one instance (merge-model.md, rules 1, 2, 6, 9, 11 and 12).
//!
//! An [`Object`] takes two words. A plain string or counter (`packed`), a counter of several origins (`counted`) and a
//! small collection (`small`) are each one allocation that holds key, dots and values. Any other object is a boxed
//! `General`.

mod build;
mod copy;
mod counted;
mod disk;
mod earlier;
mod encode;
mod expiry;
mod field_sums;
pub(crate) mod fields;
mod general;
mod head;
mod lives;
mod merge;
mod outline;
mod packed;
mod part;
mod prefetch;
mod run;
mod small;
mod stub;
mod summary;
mod table;
mod tally;
mod tally_slot;
mod view;
mod walk;
mod wanted;
mod writes;

pub use crate::cell::counter::Entry;
pub use crate::collection::order::{name_hash, score};
pub use crate::collection::pages::{PageCheck, PageId, Pages, leaf_bytes_loaded_by_thread};
pub use crate::collection::rows::{MissingPages, Subtree};
pub use disk::{NewPage, is_leaf, is_paged};
pub use earlier::is_unordered;
pub use merge::merge_objects;
pub use part::PartEnd;
pub use prefetch::Sought;
pub use summary::Summary;
pub use wanted::{Bounds, Wanted, indexes};

pub(crate) use head::{TtlDot, TypeDot};
pub(crate) use lives::Current;
pub(crate) use table::Table;
pub(crate) use walk::{Shown, Walk};

use crate::cell::Cell;
use crate::codec::DecodeError;
use crate::context::Context;
use crate::effect::{CellId, Effect, Kind, Watermark, Watermarks};
use crate::hidden::{EVERYTHING, Hidden};
use crate::origin::{Dot, OriginIndex, OriginSet, Origins};
use crate::position;
use crate::rivals::Rivals;
use crate::rules::{Rule, off};
use crate::stamp::{NEVER, Stamp};
use counted::Counted;
use general::{General, Writer};
use packed::Scalar;
use small::Small;
use std::borrow::Cow;

/// All cells of one key.
#[derive(Debug, Clone)]
pub struct Object(Repr);

#[derive(Debug, Clone)]
enum Repr {
    /// Any form but the general one, as its first byte tells. A third variant would take a third word.
    Inline(Box<[u8]>),
    General(Box<General>),
}

/// The forms of an object, for reading.
#[derive(Clone, Copy)]
enum Form<'a> {
    Packed(&'a [u8]),
    Counted(Counted<'a>),
    Small(Small<'a>),
    General(&'a General),
}

const _: () = assert!(size_of::<Object>() == 16, "an object is two words");

impl Default for Object {
    /// Returns an empty object with an empty key, as a placeholder for one that was moved out.
    fn default() -> Self {
        Self::new(&[])
    }
}

/// The contributions for which a removal has to carry watermarks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Observed<'a> {
    /// `Clear`, `Flush`, `SetString`: all contributions to the key.
    All,
    /// `Expire`, `Discard`: contributions that are hidden.
    Hidden(&'a Hidden),
    /// `Others`: contributions to other types.
    OtherThan(Kind),
    /// `Put`, `Remove`: contributions to one element.
    Element(Kind, &'a [u8]),
}

impl Object {
    /// Creates an object without cells.
    pub fn new(key: &[u8]) -> Self {
        Self(Repr::Inline(Scalar::void(key).pack(0)))
    }

    /// Applies an effect to an absent key. Equivalent to [`new`](Self::new) and [`apply`](Self::apply), but a `SET`
    /// allocates only once.
    pub fn create(
        key: &[u8],
        effect: &Effect<'_>,
        dot: Dot,
        stamp: Stamp,
        context: Context<'_>,
        origins: &Origins,
    ) -> Result<Self, DecodeError> {
        if let Effect::SetString {
            value,
            deadline,
            generation,
            watermarks,
            ..
        } = effect
            && watermarks.is_empty()
            && !off(Rule::Packing)
        {
            let scalar = Scalar::set(key, value, *deadline, *generation, (dot, stamp));
            return Ok(Self(Repr::Inline(scalar.pack(0))));
        }
        let mut object = Self::new(key);
        object.apply(effect, dot, stamp, context, origins)?;
        Ok(object)
    }

    /// Returns the key.
    #[inline]
    pub fn key(&self) -> &[u8] {
        match self.form() {
            Form::Packed(bytes) => packed::key(bytes),
            Form::Counted(counted) => counted.key(),
            Form::Small(small) => small.key(),
            Form::General(general) => &general.key,
        }
    }

    /// Whether the object has no writes and no contributions, so that it can be dropped.
    #[inline]
    pub fn is_void(&self) -> bool {
        match self.form() {
            Form::Packed(bytes) => packed::is_void(bytes),
            Form::Counted(_) | Form::Small(_) => false,
            Form::General(general) => general.is_void(),
        }
    }

    /// Returns the heap usage in bytes, excluding leaves that are also on disk.
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        match &self.0 {
            Repr::Inline(bytes) => bytes.len(),
            Repr::General(general) => general.heap_bytes(),
        }
    }

    /// Returns the eight flag bits that are reserved for the store.
    #[inline]
    pub fn flags(&self) -> u8 {
        match &self.0 {
            Repr::Inline(bytes) => bytes[1],
            Repr::General(general) => general.store_flags,
        }
    }

    /// Sets the store's flag bits. They are not part of the replicated state.
    #[inline]
    pub fn set_flags(&mut self, flags: u8) {
        match &mut self.0 {
            Repr::Inline(bytes) => bytes[1] = flags,
            Repr::General(general) => general.store_flags = flags,
        }
    }

    /// Applies an effect on this key, or a flush, whose watermarks for other keys are skipped.
    ///
    /// A failed effect changes nothing. A deadline before the record's stamp is raised to that stamp, so that content
    /// written with the deadline cannot outlive it.
    #[inline]
    pub fn apply(
        &mut self,
        effect: &Effect<'_>,
        dot: Dot,
        stamp: Stamp,
        context: Context<'_>,
        origins: &Origins,
    ) -> Result<Rivals, DecodeError> {
        let generation = match effect {
            Effect::Put {
                cell: CellId::Element(kind, _),
                ..
            } => self.stamp_of_elements(*kind, dot),
            _ => None,
        };
        let from = Writer {
            dot,
            stamp: generation.unwrap_or(stamp.max(1)),
            context,
        };
        if let Effect::Add { start, .. } = effect
            && *start > dot.sequence
        {
            return Err(DecodeError {
                what: "contribution in order",
                offset: 0,
            });
        }
        if let Repr::Inline(bytes) = &mut self.0
            && bytes[0] < counted::MARK
            && apply_packed(bytes, effect, from)
        {
            return Ok(Rivals::Absent);
        }
        self.apply_and_tally(effect, from, origins)
    }

    fn apply_to_collection(
        &mut self,
        effect: &Effect<'_>,
        from: Writer<'_>,
        origins: &Origins,
    ) -> Result<Rivals, DecodeError> {
        let mut names = [Vec::new(), Vec::new()];
        let effect = &position::located(effect, from.dot, origins, &mut names)?;
        general::check(effect)?;
        if let Repr::Inline(bytes) = &mut self.0
            && small::apply(bytes, effect, from, origins).is_some()
        {
            return Ok(Rivals::Absent);
        }
        if let Repr::Inline(bytes) = &mut self.0
            && bytes[0] == counted::MARK
            && let Some(rivals) = counted::apply(bytes, effect, from, origins)
        {
            return Ok(rivals);
        }
        if let (Form::Small(small), Effect::Clear { .. }, Context::Everything) =
            (self.form(), effect, from.context)
        {
            self.0 = Repr::Inline(Scalar::void(small.key()).pack(self.flags()));
            return Ok(Rivals::Absent);
        }
        let mut general = self.take_general();
        let rivals = general.apply(effect, from, origins);
        *self = Self::settle(general);
        Ok(rivals)
    }

    #[inline]
    fn form(&self) -> Form<'_> {
        match &self.0 {
            Repr::Inline(bytes) if bytes[0] < counted::MARK => Form::Packed(bytes),
            Repr::Inline(bytes) => {
                Small::new(bytes).map_or(Form::Counted(Counted(bytes)), Form::Small)
            }
            Repr::General(general) => Form::General(general),
        }
    }

    /// Returns the state in the general form, converting a copy if necessary.
    fn general(&self) -> Cow<'_, General> {
        match self.form() {
            Form::Packed(bytes) => Cow::Owned(General::from_scalar(&Scalar::read(bytes), bytes[1])),
            Form::Counted(counted) => Cow::Owned(counted.unpack()),
            Form::Small(small) => Cow::Owned(small.unpack()),
            Form::General(general) => Cow::Borrowed(general),
        }
    }

    fn take_general(&mut self) -> Box<General> {
        match std::mem::replace(&mut self.0, Repr::Inline(Box::default())) {
            Repr::General(general) => general,
            inline @ Repr::Inline(_) => Box::new(Self(inline).general().into_owned()),
        }
    }

    /// Converts to the most compact form that can hold the state.
    #[inline]
    fn settle(general: Box<General>) -> Self {
        let is_large = |table: &Table| table.kind != Kind::String && table.shown().is_tree();
        if general.tables.first().is_some_and(is_large) {
            return Self(Repr::General(general));
        }
        let bytes = match general.to_scalar() {
            _ if off(Rule::Packing) => None,
            Some(scalar) => Some(scalar.pack(general.store_flags)),
            None => Small::pack(&general).or_else(|| Counted::pack(&general)),
        };
        Self(bytes.map_or(Repr::General(general), Repr::Inline))
    }

    fn from_general(general: General) -> Self {
        Self::settle(Box::new(general))
    }

    fn into_general(mut self) -> General {
        *self.take_general()
    }

    /// Whether the object has any content besides type and TTL cells, visible or not.
    pub fn holds_content(&self) -> bool {
        match self.form() {
            Form::Packed(bytes) => packed::holds_content(bytes),
            Form::Counted(_) | Form::Small(_) => true,
            Form::General(general) => general
                .tables
                .iter()
                .any(|table| table.kind != Kind::FieldExpiry),
        }
    }

    /// Returns the largest stamp of the content, which may be that of removed content.
    pub(crate) fn newest(&self) -> Stamp {
        match self.form() {
            Form::Packed(bytes) => Scalar::read(bytes).newest(),
            Form::Counted(counted) => {
                let stamps = self.type_writes().map(|one| one.stamp);
                stamps.fold(counted.cell().newest(), Stamp::max)
            }
            Form::Small(small) => {
                let roster = small.roster().map_or(0, |row| row.cell().newest());
                small.newest().max(small.born().stamp).max(roster)
            }
            Form::General(general) => general.newest(),
        }
    }

    /// Whether the object has any contribution, live or dead.
    pub fn has_contributions(&self) -> bool {
        self.is_counted_by(OriginSet::ALL)
    }

    /// Whether the object may have a contribution, live or dead, of one of these origins.
    #[inline]
    pub fn is_counted_by(&self, origins: OriginSet) -> bool {
        match self.form() {
            Form::Packed(bytes) => {
                packed::contributor(bytes).is_some_and(|whose| OriginSet::of(whose).meets(origins))
            }
            Form::Counted(counted) => {
                let cell = counted.cell();
                (cell.counts.iter()).any(|(whose, _)| OriginSet::of(*whose).meets(origins))
            }
            Form::Small(_) => false,
            Form::General(general) => general.is_counted_by(origins),
        }
    }

    /// Whether a clear, `SET` or expiry with this context removes the entire object. May return false where the answer
    /// would require visiting all elements.
    pub fn goes_whole(&self, effect: &Effect<'_>, context: Context<'_>) -> bool {
        let upto = match effect {
            Effect::Clear { .. } | Effect::SetString { .. } => NEVER,
            Effect::Expire { end, .. } => *end,
            _ => return false,
        };
        let Repr::General(general) = &self.0 else {
            return false;
        };
        let (mut types, mut tables) = (general.types.iter(), general.tables.iter());
        effect.watermarks().is_empty()
            && types.all(|one| one.stamp <= upto && context.covers(one.dot) && !one.is_absence())
            && general.ttl.iter().all(|one| context.covers(one.dot))
            && tables.all(|table| table.goes_whole(context, upto))
    }

    /// Returns the counter of a packed key that has not expired.
    #[inline]
    pub(crate) fn counter(&self, now: Stamp) -> Option<packed::Counter<'_>> {
        match self.form() {
            Form::Packed(bytes) if self.hidden(now).is_nothing() => packed::counter(bytes),
            _ => None,
        }
    }

    /// Returns the cell of a counter of several origins, of which nothing has expired.
    pub(crate) fn shared_counter(&self, now: Stamp) -> Option<Cell<'_>> {
        match self.form() {
            Form::Counted(counted) if counted.is_intact(now) => Some(counted.cell()),
            _ => None,
        }
    }

    /// Whether the object has a dead contribution.
    pub fn has_dead(&self) -> bool {
        match self.form() {
            Form::Packed(bytes) => {
                packed::has_removed(bytes)
                    && Scalar::read(bytes)
                        .entry
                        .is_some_and(|(_, entry)| !entry.is_alive())
            }
            Form::Counted(_) | Form::Small(_) => false,
            Form::General(general) => general.has_dead(),
        }
    }

    /// Drops the dead contributions that `gone` accepts, given their origin and the dot of their last removal (rule 9).
    /// Returns whether any was dropped.
    pub fn drop_dead(&mut self, gone: &dyn Fn(OriginIndex, Dot) -> bool) -> bool {
        if !self.has_dead() {
            return false;
        }
        let mut dropped = false;
        let mut general = self.take_general();
        general.drop_dead(&mut |origin, entry| {
            let goes = gone(origin, entry.remover);
            dropped |= goes;
            goes
        });
        *self = Self::settle(general);
        dropped
    }

    /// Iterates over the dots of the live deadlines.
    pub fn ttl_dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.ttl_writes().map(|one| one.dot)
    }

    /// Iterates over the elements whose removal needs watermarks, and which have no content stamped after `upto`.
    pub fn counters<'a>(
        &'a self,
        upto: Stamp,
        origins: &'a Origins,
    ) -> impl Iterator<Item = (Kind, &'a [u8])> {
        Kind::ALL.into_iter().flat_map(move |kind| {
            self.cells(kind)
                .filter(move |(_, cell)| {
                    let mut entries = cell.counts.iter();
                    entries.any(|(whose, entry)| entry.is_alive() && !origins.is_complete(*whose))
                        && !cell.is_visible(&Hidden::up_to(upto))
                })
                .map(move |(name, _)| (kind, name))
        })
    }

    /// Appends the watermarks that a removal of this scope has to carry (rule 9): one for each live contribution that
    /// may still grow concurrently. A flush sets `with_key`.
    #[inline]
    pub fn observed_watermarks(
        &self,
        scope: Observed<'_>,
        with_key: bool,
        origins: &Origins,
        out: &mut Vec<u8>,
    ) {
        if self.is_counted_by(origins.growing()) {
            self.write_watermarks(scope, with_key, origins, out);
        }
    }

    #[inline(never)]
    fn write_watermarks(
        &self,
        scope: Observed<'_>,
        with_key: bool,
        origins: &Origins,
        out: &mut Vec<u8>,
    ) {
        let key = if with_key { self.key() } else { &[] };
        let which = if let Observed::Hidden(hidden) = scope {
            hidden
        } else {
            &EVERYTHING
        };
        let cell_watermarks = |kind: Kind, name: &[u8], cell: &Cell<'_>, out: &mut Vec<u8>| {
            let watermarks: smallvec::SmallVec<Watermark, 4> = cell
                .counts
                .iter()
                .filter(|(whose, entry)| {
                    entry.is_alive()
                        && !which.shows(*whose, entry.stamp)
                        && !origins.is_complete(*whose)
                })
                .map(|(origin, entry)| entry.watermark(origins.named(*origin)))
                .collect();
            if !watermarks.is_empty() {
                Watermarks::encode_cell(key, &CellId::Element(kind, name), &watermarks, out);
            }
        };
        if let Observed::Element(kind, name) = scope {
            cell_watermarks(kind, name, &self.cell(kind, name, origins), out);
            return;
        }
        for kind in Kind::ALL {
            if scope == Observed::OtherThan(kind) {
                continue;
            }
            for (name, cell) in self.cells(kind).filter(|(_, cell)| !cell.counts.is_empty()) {
                cell_watermarks(kind, name, &cell, out);
            }
        }
    }
}

/// Applies an effect without leaving the packed form: in place if the size is unchanged, else with one allocation.
/// Returns false if the effect needs the general form.
#[inline]
fn apply_packed(bytes: &mut Box<[u8]>, effect: &Effect<'_>, from: Writer<'_>) -> bool {
    let Writer {
        dot,
        stamp,
        context,
    } = from;
    if !effect.watermarks().is_empty() || off(Rule::Packing) {
        return false;
    }
    let written = (dot, stamp);
    let in_place = match effect {
        Effect::SetString {
            value,
            deadline,
            generation,
            ..
        } => {
            return packed::set_string(bytes, value, (*deadline, *generation), written, context);
        }
        Effect::Add {
            kind: Kind::String,
            element: [],
            start,
            sum,
            ..
        } => {
            let entry = Entry::of_increment(*start, *sum, written);
            packed::add(bytes, dot.origin, &entry)
        }
        Effect::Put {
            cell: CellId::Ttl,
            value,
            ..
        } => TtlDot::new(value, written)
            .is_some_and(|new| packed::put_deadline(bytes, &new, context)),
        Effect::Put {
            cell: cell @ CellId::Type(Kind::String),
            value,
            ..
        } => TypeDot::new(cell, value, written)
            .is_some_and(|new| packed::put_type(bytes, &new, context)),
        Effect::Put {
            cell: CellId::Element(Kind::String, []),
            value,
            ..
        } => packed::put_value(bytes, value, written, context),
        _ => false,
    };
    if in_place {
        return true;
    }
    let changed = packed::changed(&Scalar::read(bytes), effect, written, context);
    let Some(packed) = changed.map(|scalar| scalar.pack(bytes[1])) else {
        return false;
    };
    *bytes = packed;
    true
}

//! The writes of a key's type, TTL and elements, in every form and without allocation.

use super::general::General;
use super::head::{TtlDot, TypeDot};
use super::packed::{self, Scalar};
use super::{Form, Object, counted};
use crate::cell::Cell;
use crate::context::Context;
use crate::effect::Kind;
use crate::origin::{Dot, Origins};
use crate::stamp::{Stamp, ms_of};

impl Object {
    /// Iterates over the live writes of the type cells, and the absences.
    #[inline]
    pub(crate) fn type_cells(&self) -> impl Iterator<Item = TypeDot> + '_ {
        let (one, many, encoded) = match self.form() {
            Form::Packed(bytes) => (packed::type_write(bytes), &[][..], &[][..]),
            Form::Counted(counted) => (None, &[][..], counted.encoded_types()),
            Form::Small(small) => (Some(small.born()), &[][..], &[][..]),
            Form::General(general) => (None, &general.types[..], &[][..]),
        };
        let plain = one.into_iter().chain(many.iter().copied());
        plain.chain(counted::type_writes(encoded))
    }

    /// Iterates over the live writes of the type cells.
    #[inline]
    pub(crate) fn type_writes(&self) -> impl Iterator<Item = TypeDot> + '_ {
        self.type_cells().filter(|one| !one.is_absence())
    }

    pub(crate) fn absences(&self) -> impl Iterator<Item = TypeDot> + '_ {
        self.type_cells().filter(TypeDot::is_absence)
    }

    /// Whether a removal has left an absence (rule 24).
    #[inline]
    pub fn has_absence(&self) -> bool {
        match self.form() {
            Form::Packed(bytes) => packed::is_named(bytes) && self.absences().next().is_some(),
            Form::Counted(_) | Form::Small(_) => false,
            Form::General(general) => general.types.iter().any(TypeDot::is_absence),
        }
    }

    /// Whether its types name different generations, or one has an absence beside it.
    #[inline]
    pub(crate) fn has_rival_generations(&self) -> bool {
        match self.form() {
            Form::Counted(counted) => counted.has_rival_generations(),
            Form::General(general) => general.has_rival_generations(),
            Form::Packed(_) | Form::Small(_) => false,
        }
    }

    /// Returns the generation that the elements of this type take as their stamp in the record `dot`, if any.
    #[inline]
    pub(crate) fn stamp_of_elements(&self, kind: Kind, dot: Dot) -> Option<Stamp> {
        if self.is_named() {
            self.generation_in(kind, dot)
        } else {
            None
        }
    }

    #[inline(never)]
    fn generation_in(&self, kind: Kind, dot: Dot) -> Option<Stamp> {
        let mut own = self.type_cells().filter(|one| one.dot == dot);
        own.find_map(|one| one.stamp_of_elements(kind))
    }

    /// Iterates over the live writes of the TTL cell.
    pub(crate) fn ttl_writes(&self) -> impl Iterator<Item = TtlDot> + '_ {
        let (one, many, counted) = match self.form() {
            Form::Packed(bytes) => (Scalar::read(bytes).ttl_write(), &[][..], None),
            Form::Counted(counted) => (None, &[][..], Some(counted.ttl_writes())),
            Form::Small(small) => (small.ttl(), &[][..], None),
            Form::General(general) => (None, &general.ttl[..], None),
        };
        let plain = one.into_iter().chain(many.iter().copied());
        plain.chain(counted.into_iter().flatten())
    }

    /// Iterates over the cells after a name, in a collection that is ordered by the bytes of its names.
    pub(crate) fn cells_after<'o, 'n>(
        &'o self,
        kind: Kind,
        name: &'n [u8],
        origins: &'o Origins,
    ) -> impl Iterator<Item = (&'o [u8], Cell<'o>)> + use<'o, 'n> {
        let table = self.table(kind);
        let rows = table.map(|table| table.rows_after(Some(name), origins));
        let many = rows.into_iter().flatten().map(|row| (row.name, row.cell()));
        let few = table.is_none().then(|| self.cells(kind));
        many.chain(few.into_iter().flatten().filter(move |(it, _)| *it > name))
    }

    /// Whether a context is known to cover every write, without a look at any element.
    #[inline]
    pub(crate) fn is_seen_by(&self, context: Context<'_>) -> bool {
        match self.form() {
            Form::Packed(bytes) => Scalar::read(bytes).is_covered(context),
            Form::Counted(_) => matches!(context, Context::Everything),
            Form::Small(_) => false,
            Form::General(general) => {
                general.tables.iter().all(|table| table.is_seen_by(context))
                    && general.types.iter().all(|one| context.covers(one.dot))
                    && general.ttl.iter().all(|one| context.covers(one.dot))
            }
        }
    }

    /// Whether the key is a packed string with a value and a contribution, one of which `is_concurrent`.
    #[inline]
    pub(crate) fn is_contested_counter(&self, is_concurrent: impl Fn(Dot) -> bool) -> bool {
        let Form::Packed(bytes) = self.form() else {
            return false;
        };
        if packed::contributor(bytes).is_none() {
            return false;
        }
        let Scalar { value, entry, .. } = Scalar::read(bytes);
        value
            .zip(entry)
            .is_some_and(|((dot, ..), (origin, entry))| {
                let sequence = entry.sequence;
                is_concurrent(dot) || is_concurrent(Dot { origin, sequence })
            })
    }

    /// Whether the key has content of one type, and the creation of another.
    #[inline]
    pub(crate) fn has_differing_types(&self) -> bool {
        let Form::General(general) = self.form() else {
            return false;
        };
        general.tables.len() > 1
            && self.type_writes().any(|one| {
                general
                    .tables
                    .iter()
                    .any(|table| table.kind.owner() != one.kind)
            })
    }

    /// Whether concurrent writes may disagree about the key as a whole.
    #[inline]
    pub(crate) fn has_differing_types_or_deadlines(&self) -> bool {
        let has_differing_deadlines = match self.form() {
            Form::Counted(counted) => counted.has_differing_deadlines(),
            Form::General(general) => general.has_differing_deadlines(),
            Form::Packed(_) | Form::Small(_) => return false,
        };
        has_differing_deadlines || self.has_differing_types() || self.has_rival_generations()
    }

    /// Returns the creation of a collection that fits into one allocation.
    #[inline]
    pub(crate) fn creation_if_small(&self) -> Option<TypeDot> {
        match self.form() {
            Form::Small(small) => Some(small.born()),
            Form::Packed(_) | Form::Counted(_) | Form::General(_) => None,
        }
    }
}

impl General {
    /// See [`Object::has_rival_generations`].
    #[inline]
    pub(super) fn has_rival_generations(&self) -> bool {
        let mut pairs = self.types.windows(2);
        pairs.any(|pair| pair[0].stamp != pair[1].stamp) && self.is_named()
    }

    #[inline]
    pub(super) fn has_differing_deadlines(&self) -> bool {
        let mut pairs = self.ttl.windows(2);
        pairs.any(|pair| ms_of(pair[0].deadline) != ms_of(pair[1].deadline))
    }
}

//! The writes of a key's type, TTL and elements, in every form and without allocation.

use super::general::{TtlDot, TypeDot};
use super::packed::{self, Scalar};
use super::{Form, Object};
use crate::cell::Cell;
use crate::context::Context;
use crate::effect::Kind;
use crate::origin::{Dot, Origins};
use crate::stamp::ms_of;

impl Object {
    /// Iterates over the live writes of the type cells.
    pub(crate) fn type_writes(&self) -> impl Iterator<Item = TypeDot> + '_ {
        let (one, many) = match self.form() {
            Form::Packed(bytes) => {
                let kind = Kind::String;
                let born = Scalar::read(bytes).born;
                (
                    born.map(|(dot, stamp)| TypeDot { kind, dot, stamp }),
                    &[][..],
                )
            }
            Form::Small(small) => (Some(small.born()), &[][..]),
            Form::General(general) => (None, &general.types[..]),
        };
        one.into_iter().chain(many.iter().copied())
    }

    /// Iterates over the live writes of the TTL cell.
    pub(crate) fn ttl_writes(&self) -> impl Iterator<Item = TtlDot> + '_ {
        let (one, many) = match self.form() {
            Form::Packed(bytes) => {
                let ttl = Scalar::read(bytes).ttl;
                let ttl = ttl.map(|(dot, stamp, deadline)| TtlDot {
                    dot,
                    stamp,
                    deadline,
                });
                (ttl, &[][..])
            }
            Form::Small(small) => (small.ttl(), &[][..]),
            Form::General(general) => (None, &general.ttl[..]),
        };
        one.into_iter().chain(many.iter().copied())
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
            && general.types.iter().any(|one| {
                general
                    .tables
                    .iter()
                    .any(|table| table.kind.owner() != one.kind)
            })
    }

    /// Whether concurrent writes may disagree about the key as a whole.
    #[inline]
    pub(crate) fn has_differing_types_or_deadlines(&self) -> bool {
        let Form::General(general) = self.form() else {
            return false;
        };
        let mut pairs = general.ttl.windows(2);
        pairs.any(|pair| ms_of(pair[0].deadline) != ms_of(pair[1].deadline))
            || self.has_differing_types()
    }

    /// Returns the creation of a collection that fits into one allocation.
    pub(crate) fn creation_if_small(&self) -> Option<TypeDot> {
        match self.form() {
            Form::Small(small) => Some(small.born()),
            Form::Packed(_) | Form::General(_) => None,
        }
    }
}

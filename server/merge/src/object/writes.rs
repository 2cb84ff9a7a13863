//! The writes of a key's type and TTL, in every form and without allocation.

use super::general::{TtlDot, TypeDot};
use super::packed::Scalar;
use super::{Form, Object};
use crate::context::Context;
use crate::effect::Kind;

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

    /// Returns the creation of a collection that fits into one allocation.
    pub(crate) fn creation_if_small(&self) -> Option<TypeDot> {
        match self.form() {
            Form::Small(small) => Some(small.born()),
            Form::Packed(_) | Form::General(_) => None,
        }
    }
}

//! The memory that a command will need, so that the processor can fetch it early.

use super::general::General;
use super::{Object, Repr};
use crate::collection::order::Target;
use crate::collection::rows::Rows;
use crate::effect::Kind;
use crate::position::Side;

/// The element of a collection that a command looks up first.
#[derive(Debug, Clone, Copy)]
pub enum Sought<'a> {
    /// The element with this name.
    Named(&'a [u8]),
    /// The member at one end of a sorted set.
    Popped(Side),
}

impl Object {
    /// Returns the address and size of the object's first allocation.
    #[inline]
    pub fn memory(&self) -> (*const u8, usize) {
        match &self.0 {
            Repr::Inline(bytes) => (bytes.as_ptr(), bytes.len()),
            Repr::General(general) => (
                std::ptr::from_ref::<General>(general).cast(),
                size_of::<General>(),
            ),
        }
    }

    /// Returns the leaf in which a large hash, set or sorted set would have an element after `before` similar commands.
    /// Empty for other objects.
    #[inline]
    pub fn element_memory(&self, sought: Sought<'_>, before: usize) -> &[u8] {
        let found = self.locate(sought, before);
        found.map_or(&[], |(rows, target)| rows.memory(&target))
    }

    #[inline]
    fn locate<'o: 'n, 'n>(
        &'o self,
        sought: Sought<'n>,
        before: usize,
    ) -> Option<(&'o Rows, Target<'n>)> {
        let Repr::General(general) = &self.0 else {
            return None;
        };
        let table = general.tables.first()?;
        let name = match (sought, table.kind) {
            (Sought::Named(name), Kind::Hash | Kind::Set | Kind::Zset) => Some(name),
            (Sought::Popped(side), Kind::Zset) if table.shown().is_tree() => {
                table.by_score().held_name(side, before)
            }
            _ => None,
        };
        Some((table.shown(), Target::named(name?)))
    }
}

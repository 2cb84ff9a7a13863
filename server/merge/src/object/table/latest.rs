//! The latest write of each origin to a large collection. A removal that has seen all of them need not visit the
//! elements, even if it is concurrent with writes to other keys.

use crate::cell::Cell;
use crate::codec::{DecodeError, Reader, put_varint};
use crate::collection::rows::Rows;
use crate::context::Context;
use crate::origin::{Dot, ORIGINS_MAX, put_dot, take_dot};
use smallvec::SmallVec;

/// For each origin that has written an element, an upper bound of its dots in the collection.
#[derive(Debug, Clone, Default)]
pub(super) struct Latest(SmallVec<Dot, 2>);

impl Latest {
    /// Finds the latest writes by visiting all elements. Meant for collections of about one leaf.
    #[cold]
    pub(super) fn of(rows: &Rows) -> Self {
        let mut latest = Self::default();
        for row in rows.iter() {
            latest.note_cell(&row.cell());
        }
        latest
    }

    pub(super) fn is_seen_by(&self, context: Context<'_>) -> bool {
        self.0.iter().all(|dot| context.covers_prefix(*dot))
    }

    #[inline]
    pub(super) fn note(&mut self, dot: Dot) {
        match self.0.iter_mut().rfind(|one| one.origin == dot.origin) {
            Some(one) => one.sequence = one.sequence.max(dot.sequence),
            None => self.0.push(dot),
        }
    }

    pub(super) fn note_cell(&mut self, cell: &Cell<'_>) {
        for sibling in &cell.dots {
            self.note(sibling.dot);
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.0.len() as u64);
        for dot in &self.0 {
            put_dot(out, *dot);
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut latest = Self::default();
        for _ in 0..reader.varint("number of writers")? {
            latest.0.push(take_dot(reader, ORIGINS_MAX)?);
        }
        Ok(latest)
    }
}

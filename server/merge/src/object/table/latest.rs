//! The latest write of each origin to a large collection. A removal that has seen all of them need not visit the
//! elements, even if it is concurrent with writes to other keys.

use super::Table;
use crate::codec::{DecodeError, Reader, put_varint};
use crate::context::Context;
use crate::object::cell::Cell;
use crate::origin::{Dot, OriginIndex};
use smallvec::SmallVec;

/// One dot for each origin that has written an element. No element has a later one of that origin.
#[derive(Debug, Clone, Default)]
pub(super) struct Latest(SmallVec<[Dot; 2]>);

impl Latest {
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
            put_varint(out, u64::from(dot.origin.0));
            put_varint(out, dot.sequence);
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut latest = Self::default();
        for _ in 0..reader.varint("number of writers")? {
            latest.0.push(Dot {
                origin: OriginIndex(reader.varint32("origin")?),
                sequence: reader.varint("sequence")?,
            });
        }
        Ok(latest)
    }
}

impl Table {
    /// Finds the latest writes by visiting all elements. Meant for collections of about one leaf.
    #[cold]
    pub(super) fn find_latest(&self) -> Latest {
        let mut latest = Latest::default();
        for row in self.shown.iter() {
            latest.note_cell(&row.cell());
        }
        latest
    }

    /// Whether a context is known to cover all writes and contributions.
    pub(super) fn is_seen_by(&self, context: Context<'_>) -> bool {
        let covers = |latest: &Latest| latest.0.iter().all(|dot| context.covers_upto(*dot));
        matches!(context, Context::Everything)
            || (self.counters.counted == 0 && self.latest.as_deref().is_some_and(covers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::effect::Kind;
    use crate::object::rows::Redot;
    use crate::object::table::Builder;
    use crate::origin::Origins;
    use crate::vv::VersionVector;
    use std::ops::RangeInclusive;

    const WRITER: OriginIndex = OriginIndex(0);

    fn dot(sequence: u64) -> Dot {
        Dot {
            origin: WRITER,
            sequence,
        }
    }

    fn written(sequences: RangeInclusive<u64>) -> Table {
        let (mut table, origins) = (Table::new(Kind::Set), Origins::default());
        for sequence in sequences {
            let (name, written) = (sequence.to_le_bytes(), (dot(sequence), sequence));
            table.put(&name, Context::Everything, written, &[], &origins);
        }
        table
    }

    #[test]
    fn each_way_to_make_a_collection_tracks_its_latest_write() {
        let mut builder = Builder::new(Kind::Set);
        for row in written(1..=200).rows() {
            builder.push(row.name, &row.cell(), Some(row.value));
        }
        let mut joined = written(1..=190);
        joined.absorb(&written(191..=200), &Origins::default());
        let copy = written(1..=199).copied(Redot {
            written: (dot(200), 200),
            seen: VersionVector::new(),
        });
        let just_split = written(136..=200);
        for table in [written(1..=200), just_split, builder.finish(), joined, copy] {
            let is_seen = |before| {
                table.is_seen_by(Context::Of {
                    vector: &VersionVector::new(),
                    origin: WRITER,
                    before,
                })
            };
            assert_eq!([200, 201].map(is_seen), [false, true]);
        }
    }
}

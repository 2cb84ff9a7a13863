//! Tests of the latest writes that a table tracks.

use super::{Table, TableBuilder};
use crate::collection::rows::Redot;
use crate::context::Context;
use crate::effect::Kind;
use crate::origin::{Dot, OriginIndex, Origins};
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
    let mut builder = TableBuilder::new(Kind::Set);
    for row in written(1..=200).rows() {
        builder.push(row.name, &row.cell(), Some(row.value));
    }
    let mut joined = written(1..=190);
    joined.absorb(&written(191..=200), &Origins::default());
    let copy = written(1..=199).copied(Redot {
        written: (dot(200), 200),
        seen: (&VersionVector::new()).into(),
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

//! Merges two states of one key without their logs (merge-model.md, rule 6). A write on both sides is kept. A write on
//! one side is kept unless the other side's version vector covers it.

use super::general::General;
use super::table::{Table, TableBuilder};
use super::{Object, Repr};
use crate::cell::Cell;
use crate::collection::leaf::LeafRow;
use crate::effect::Kind;
use crate::hidden::NOTHING;
use crate::origin::{Dot, Origins};
use crate::vv::VersionVector;
use std::cmp::Ordering;

/// Applies rule 6 to one key. Both sides must use the same table of origins. Returns `None` if nothing is left.
pub fn merge_objects(
    mine: Option<Object>,
    my_vv: &VersionVector,
    theirs: Option<Object>,
    their_vv: &VersionVector,
    origins: &Origins,
) -> Option<Object> {
    if let (Some(Object(Repr::Inline(a))), Some(Object(Repr::Inline(b)))) = (&mine, &theirs)
        && a.len() == b.len()
        && a[0] == b[0]
        && a[2..] == b[2..]
    {
        return mine;
    }
    let key: Box<[u8]> = mine.as_ref().or(theirs.as_ref())?.key().into();
    let general =
        |object: Option<Object>| object.map_or_else(|| General::new(&key, 0), Object::into_general);
    let merged = merge_general(general(mine), my_vv, general(theirs), their_vv, origins);
    let object = Object::from_general(merged);
    (!object.is_void()).then_some(object)
}

fn merge_general(
    mut mine: General,
    my_vv: &VersionVector,
    theirs: General,
    their_vv: &VersionVector,
    origins: &Origins,
) -> General {
    let General {
        key: _,
        types,
        ttl,
        tables,
        store_flags: _,
        tally: _,
    } = theirs;
    join(&mut mine.types, my_vv, &types, their_vv, |one| {
        let tag = if one.is_absence() {
            u8::MAX
        } else {
            one.kind as u8
        };
        (tag, one.dot)
    });
    join(&mut mine.ttl, my_vv, &ttl, their_vv, |one| (0, one.dot));
    for kind in Kind::ALL {
        let theirs = tables.iter().find(|table| table.kind == kind);
        if mine.table(kind).is_none() && theirs.is_none() {
            continue;
        }
        let none = Table::new(kind);
        let table = mine.table_mut(kind);
        let both = (&*table, theirs.unwrap_or(&none));
        *table = merge_tables(both, my_vv, their_vv, origins);
    }
    mine.tidy();
    mine
}

/// Applies rule 6 to two lists. `name` returns an item's dot, with a tag that distinguishes items of the same dot.
fn join<T: Clone, const N: usize>(
    mine: &mut smallvec::SmallVec<T, N>,
    my_vv: &VersionVector,
    theirs: &[T],
    their_vv: &VersionVector,
    name: impl Fn(&T) -> (u8, Dot),
) {
    let old: smallvec::SmallVec<(u8, Dot), 4> = mine.iter().map(&name).collect();
    mine.retain(|one| {
        !their_vv.covers(name(one).1) || theirs.iter().any(|other| name(other) == name(one))
    });
    for other in theirs {
        if !old.contains(&name(other)) && !my_vv.covers(name(other).1) {
            mine.push(other.clone());
        }
    }
}

fn merge_cell<'a>(
    mine: &mut Cell<'a>,
    my_vv: &VersionVector,
    theirs: &Cell<'a>,
    their_vv: &VersionVector,
) {
    join(&mut mine.dots, my_vv, &theirs.dots, their_vv, |one| {
        (0, one.dot)
    });
    let old = std::mem::take(&mut mine.counts);
    for (origin, entry) in &old {
        let other = theirs.counts.iter().find(|(whose, _)| whose == origin);
        let dot = Dot {
            origin: *origin,
            sequence: entry.sequence,
        };
        match other {
            Some((_, other)) => mine.counts.push((*origin, entry.join(other))),
            None if !their_vv.covers(dot) => mine.counts.push((*origin, *entry)),
            None => {}
        }
    }
    for (origin, entry) in &theirs.counts {
        let dot = Dot {
            origin: *origin,
            sequence: entry.sequence,
        };
        if !old.iter().any(|(whose, _)| whose == origin) && !my_vv.covers(dot) {
            mine.counts.push((*origin, *entry));
        }
    }
}

/// Merges two tables element by element; both have their elements in the same order.
fn merge_tables(
    (mine, theirs): (&Table, &Table),
    my_vv: &VersionVector,
    their_vv: &VersionVector,
    origins: &Origins,
) -> Table {
    let (mut mine_left, mut theirs_left) = (mine.rows().peekable(), theirs.rows().peekable());
    let mut merged = TableBuilder::new(mine.kind);
    loop {
        let next = (mine_left.peek().copied(), theirs_left.peek().copied());
        let order = match next {
            (None, None) => return merged.finish(),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(one), Some(other)) => {
                let target = mine.target(other.name, origins);
                target.compare(target.order.key(one.name, &[]), || one.name)
            }
        };
        let one = mine_left.next_if(|_| order.is_le());
        let other = theirs_left.next_if(|_| order.is_ge());
        let Some(LeafRow { name, .. }) = one.or(other) else {
            continue;
        };
        let mut cell = cell_of(one);
        merge_cell(&mut cell, my_vv, &cell_of(other), their_vv);
        merged.push(
            name,
            &cell,
            cell.read(mine.kind, &NOTHING, origins).as_deref(),
        );
    }
}

fn cell_of(row: Option<LeafRow<'_>>) -> Cell<'_> {
    row.map_or_else(Cell::default, |row| row.cell())
}

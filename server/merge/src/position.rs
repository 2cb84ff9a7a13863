//! Positions of list elements (merge-model.md, rule 16).
//!
//! A position is a path of steps. Each step identifies the insertion that made it by a number and a dot. A step with a
//! negative number sorts before its parent, and one with a positive number after it:
//!
//! ```text
//!   LPUSH ◀─ -2 ── -1 ── list ── 1 ── 2 ─▶ RPUSH
//!                                ├─ (1, -1)  before 1
//!                                └─ (1, 1)   after 1
//! ```
//! Positions are compared without looking at other elements, so removed elements need no tombstones. Nearly all
//! positions have one step. In memory, a step has the local index of its origin. In a record it has the full origin, or
//! none if the record itself made the step.

use crate::codec::{
    DecodeError, Reader, compare_varints, put_varint, take_varint, unzigzag, zigzag,
};
use crate::effect::{CellId, Effect, Kind};
use crate::origin::{Dot, Origin, OriginIndex, Origins};
use smallvec::SmallVec;
use std::cmp::Ordering;

/// Maximum number of steps of a position.
const STEPS_MAX: usize = 1024;

/// Placeholder for the sequence of the record that is being drafted. The real one is not known yet, but is later than
/// all others.
const DRAFTED: u64 = u64::MAX;

/// An end of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The head.
    Left,
    /// The tail.
    Right,
}

/// A position would have too many steps, because elements were repeatedly inserted between the last two.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "too many elements were inserted between each other at this point of the list; rewrite it with `SORT key BY \
     nosort STORE key` while no other master writes to it, and set its expiry again"
)]
pub struct TooDeep;

/// One step of a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Step {
    number: i64,
    dot: Dot,
    /// Distinguishes the insertions of one record.
    index: u64,
}

type Path = SmallVec<Step, 2>;

impl Step {
    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        put_varint(out, zigzag(self.number));
        put_varint(out, u64::from(self.dot.origin.0));
        put_varint(out, self.dot.sequence);
        put_varint(out, self.index);
    }

    fn write_to_record(&self, origins: &Origins, out: &mut Vec<u8>) {
        put_varint(out, zigzag(self.number));
        put_varint(out, self.index);
        if self.dot.sequence == DRAFTED {
            put_varint(out, 0);
        } else {
            put_varint(out, self.dot.sequence);
            origins.named(self.dot.origin).encode(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let number = take_number(reader)?;
        let origin = OriginIndex(reader.varint32("origin")?);
        let sequence = reader.varint("sequence")?;
        Ok(Self {
            number,
            dot: Dot { origin, sequence },
            index: reader.varint("index")?,
        })
    }

    fn compare(&self, other: &Self, origins: &Origins) -> Ordering {
        let origin = |step: &Self| origins.origin(step.dot.origin);
        let numbers = self.number.cmp(&other.number);
        if numbers.is_ne() || self.dot.origin != other.dot.origin {
            return numbers.then_with(|| origin(self).cmp(&origin(other)));
        }
        // Within an origin, a later insertion sorts further from the parent.
        let later = (self.dot.sequence, self.index).cmp(&(other.dot.sequence, other.index));
        if self.number > 0 {
            later
        } else {
            later.reverse()
        }
    }
}

fn take_number(reader: &mut Reader<'_>) -> Result<i64, DecodeError> {
    match unzigzag(reader.varint("number")?) {
        0 => Err(reader.error("number that is not zero")),
        number => Ok(number),
    }
}

/// Iterates over the steps of a position in memory, which was validated when it was decoded.
#[inline]
fn steps(position: &[u8]) -> impl Iterator<Item = Step> {
    let mut at = 0;
    std::iter::from_fn(move || {
        if at == position.len() {
            return None;
        }
        let number = unzigzag(take_varint(position, &mut at));
        let dot = Dot {
            origin: OriginIndex(take_varint(position, &mut at) as u32),
            sequence: take_varint(position, &mut at),
        };
        let index = take_varint(position, &mut at);
        Some(Step { number, dot, index })
    })
}

fn write(path: &[Step]) -> Vec<u8> {
    let mut out = Vec::with_capacity(24 * path.len());
    for step in path {
        step.write(&mut out);
    }
    out
}

/// Returns a sort key that is monotonic in the position. Many positions share a key.
#[inline]
pub(crate) fn key(position: &[u8]) -> u64 {
    let number = unzigzag(take_varint(position, &mut 0));
    number as u64 ^ 1 << 63
}

/// Returns the end of the list at which this element, or the one it was inserted beside, was pushed.
#[inline]
pub(crate) fn pushed_at(position: &[u8]) -> Side {
    // The lowest bit of the first number is its sign.
    if position[0] & 1 == 1 {
        Side::Left
    } else {
        Side::Right
    }
}

/// Compares two positions in memory.
#[inline]
pub(crate) fn compare(one: &[u8], other: &[u8], origins: &Origins) -> Ordering {
    // Usually one origin has pushed both elements at the same end, and their sequences decide.
    if let (Some((begin, rest)), Some((other_begin, other_rest))) =
        (one.split_first_chunk::<2>(), other.split_first_chunk::<2>())
        && begin == other_begin
        && (begin[0] | begin[1]) < 0x80
    {
        let later = compare_varints(rest, other_rest);
        if later.is_ne() || one == other {
            let is_right = unzigzag(begin[0].into()) > 0;
            return if is_right { later } else { later.reverse() };
        }
    }
    compare_steps(steps(one), steps(other), origins)
}

#[inline(never)]
fn compare_steps(
    mut one: impl Iterator<Item = Step>,
    mut other: impl Iterator<Item = Step>,
    origins: &Origins,
) -> Ordering {
    loop {
        match (one.next(), other.next()) {
            (None, None) => return Ordering::Equal,
            (Some(step), None) => return step.number.cmp(&0),
            (None, Some(step)) => return 0.cmp(&step.number),
            (Some(step), Some(other)) if step == other => {}
            (Some(step), Some(other)) => return step.compare(&other, origins),
        }
    }
}

/// Returns the index of the insertion, if the record that is being drafted has inserted the element.
pub(crate) fn drafted_index(position: &[u8]) -> Option<u64> {
    let last = steps(position).last()?;
    (last.dot.sequence == DRAFTED).then_some(last.index)
}

/// The origin of an insertion, and its index within the record.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Inserter<'o> {
    pub(crate) own: OriginIndex,
    pub(crate) index: u64,
    pub(crate) origins: &'o Origins,
}

impl Inserter<'_> {
    /// Returns a position between two neighbours; `None` is an end of the list. `side` decides in an empty list.
    pub(crate) fn between(
        &self,
        left: Option<&[u8]>,
        right: Option<&[u8]>,
        side: Side,
    ) -> Result<Vec<u8>, TooDeep> {
        let (left, right) = match (left, right, side) {
            (Some(left), Some(right), _) => (left, right),
            (None, end @ Some(_), _) | (None, end, Side::Left) => {
                return Ok(self.at_end(end, Side::Left));
            }
            (end, None, _) => return Ok(self.at_end(end, Side::Right)),
        };
        let (left, right): (Path, Path) = (steps(left).collect(), steps(right).collect());
        let is_before = |one: &Path, other: &Path| {
            let (one, other) = (one.iter().copied(), other.iter().copied());
            compare_steps(one, other, self.origins) == Ordering::Less
        };
        let fits = |path: &Path| is_before(&left, path) && is_before(path, &right);
        let mut ways = [(&left, 1), (&right, -1)];
        // Prefer the neighbour that the local origin inserted last, so that one writer's insertions stay together.
        if self.age(&right) > self.age(&left) {
            ways.reverse();
        }
        let mut paths = ways
            .into_iter()
            .flat_map(|(near, way)| self.beside(near, way));
        let path = paths
            .find(fits)
            .expect("a child of one neighbour sorts between the two");
        if path.len() > STEPS_MAX {
            return Err(TooDeep);
        }
        Ok(write(&path))
    }

    /// Returns the position of an element that is pushed beyond `end`.
    pub(crate) fn at_end(&self, end: Option<&[u8]>, side: Side) -> Vec<u8> {
        write(&[self.beyond(end, side)])
    }

    /// Like [`Self::at_end`], but replaces `out` with the form for a record.
    #[inline]
    pub(crate) fn pushed(&self, end: Option<&[u8]>, side: Side, out: &mut Vec<u8>) {
        out.clear();
        self.beyond(end, side).write_to_record(self.origins, out);
    }

    /// Returns a position beyond the element at an end. A single step is always enough.
    fn beyond(&self, end: Option<&[u8]>, side: Side) -> Step {
        let way = if side == Side::Left { -1 } else { 1 };
        let first = end.and_then(|end| steps(end).next());
        let number = match first.filter(|step| step.number.signum() == way) {
            Some(step) if step.dot.origin == self.own => step.number,
            Some(step) => step.number.saturating_add(way),
            None => way,
        };
        self.step(number)
    }

    fn step(&self, number: i64) -> Step {
        Step {
            number,
            dot: Dot {
                origin: self.own,
                sequence: DRAFTED,
            },
            index: self.index,
        }
    }

    /// Returns when the local origin inserted an element; zeros for elements of other origins.
    fn age(&self, path: &Path) -> (u64, u64) {
        match path.last() {
            Some(step) if step.dot.origin == self.own => (step.dot.sequence, step.index),
            _ => (0, 0),
        }
    }

    /// Returns candidate positions after (`way` is 1) or before (-1) a neighbour, shortest first.
    fn beside(&self, neighbour: &Path, way: i64) -> SmallVec<Path, 3> {
        let mut found = SmallVec::new();
        let Some((last, above)) = neighbour.split_last() else {
            return found;
        };
        let mut add = |above: &[Step], number: i64| {
            let mut path = Path::from(above);
            path.push(self.step(number));
            found.push(path);
        };
        if last.number.signum() == way {
            if last.dot.origin == self.own {
                add(above, last.number);
            }
            add(above, last.number.saturating_add(way));
        }
        add(neighbour, way);
        found
    }
}

/// Appends a position, encoded for a record.
pub(crate) fn to_record(position: &[u8], origins: &Origins, out: &mut Vec<u8>) {
    out.reserve(32);
    for step in steps(position) {
        step.write_to_record(origins, out);
    }
}

/// Whether a position in a record is that of an element which the record itself pushes.
pub(crate) fn is_push(bytes: &[u8]) -> bool {
    let mut reader = Reader::new(bytes);
    take_number(&mut reader).is_ok() && reader.varint("index").is_ok() && reader.rest() == [0]
}

/// Reads a position of a record with this dot.
pub(crate) fn from_record(
    bytes: &[u8],
    dot: Dot,
    origins: &Origins,
) -> Result<Vec<u8>, DecodeError> {
    translate(bytes, |reader| {
        let (number, index) = (take_number(reader)?, reader.varint("index")?);
        let dot = match reader.varint("sequence")? {
            0 => dot,
            sequence => {
                let origin = origins.get(&Origin::decode(reader)?);
                let origin = origin.ok_or(reader.error("origin that is known"))?;
                Dot { origin, sequence }
            }
        };
        Ok(Step { number, dot, index })
    })
}

/// Translates the origin indexes of a position in memory or in a state.
pub(crate) fn mapped(
    position: &[u8],
    map: &dyn Fn(OriginIndex) -> Option<OriginIndex>,
) -> Result<Vec<u8>, DecodeError> {
    translate(position, |reader| {
        let mut step = Step::read(reader)?;
        step.dot.origin = map(step.dot.origin).ok_or(reader.error("origin that is known"))?;
        Ok(step)
    })
}

/// Reads and checks the steps of a position, and returns it in the form for memory.
#[inline]
fn translate(
    bytes: &[u8],
    read_step: impl Fn(&mut Reader<'_>) -> Result<Step, DecodeError>,
) -> Result<Vec<u8>, DecodeError> {
    let (mut reader, mut out) = (Reader::new(bytes), Vec::with_capacity(16));
    for _ in 0..STEPS_MAX {
        let step = read_step(&mut reader)?;
        if matches!(step.dot.sequence, 0 | DRAFTED) {
            break;
        }
        step.write(&mut out);
        if reader.is_empty() {
            return Ok(out);
        }
    }
    Err(reader.error("steps of a position"))
}

/// Converts the list positions in an effect of the record `dot` to their form in memory. `names` provides their
/// storage.
pub fn located<'a>(
    effect: &Effect<'a>,
    dot: Dot,
    origins: &Origins,
    names: &'a mut [Vec<u8>; 2],
) -> Result<Effect<'a>, DecodeError> {
    let mut located = *effect;
    let [one, other] = names;
    match &mut located {
        Effect::Put { cell, .. } | Effect::Remove { cell, .. } => {
            if let CellId::Element(Kind::List, name) = cell {
                *one = from_record(name, dot, origins)?;
                *name = one;
            }
        }
        Effect::Cut { first, last, .. } if first == last => {
            *one = from_record(first, dot, origins)?;
            (*first, *last) = (&one[..], &one[..]);
        }
        Effect::Cut { first, last, .. } => {
            (*one, *other) = (
                from_record(first, dot, origins)?,
                from_record(last, dot, origins)?,
            );
            (*first, *last) = (one, other);
        }
        _ => {}
    }
    Ok(located)
}

//! The records held of one origin: the highest sequence, with explicit holes.

use crate::codec::{DecodeError, Reader, put_varint};

/// The records held of one origin: all from 1 to `high`, except the holes.
///
/// # Invariants
///
/// Holes are non-empty, ascending and disjoint. The set operations rely on this, and [`decode_row`] rejects other rows:
///
/// ```text
/// 0 < first₁ ≤ last₁ < first₂ ≤ last₂ < ... ≤ high
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Row {
    /// Highest sequence held or skipped over.
    pub high: u64,
    /// Missing ranges of sequences, inclusive.
    pub holes: Vec<(u64, u64)>,
}

impl Row {
    /// Whether this sequence is held.
    #[inline]
    pub fn covers(&self, sequence: u64) -> bool {
        sequence <= self.high && (self.holes.is_empty() || !self.in_hole(sequence))
    }

    fn in_hole(&self, sequence: u64) -> bool {
        self.holes
            .iter()
            .any(|(first, last)| (*first..=*last).contains(&sequence))
    }

    /// Marks an inclusive range of sequences as held.
    pub fn fill(&mut self, first: u64, last: u64) {
        self.holes = subtract(&self.holes, &[(first, last)]);
        self.check_invariants();
    }

    fn check_invariants(&self) {
        debug_assert!(
            self.holes
                .iter()
                .all(|(first, last)| 0 < *first && first <= last),
            "a hole must contain a sequence"
        );
        debug_assert!(
            self.holes.is_sorted_by(|one, next| one.1 < next.0),
            "holes must be ascending and disjoint"
        );
        debug_assert!(
            self.holes.last().is_none_or(|(_, last)| *last <= self.high),
            "a hole must not exceed the highest sequence"
        );
    }

    /// Computes the union with `other`: the sequences missing in both stay missing.
    pub(super) fn join(&mut self, other: &Self) {
        let high = self.high.max(other.high);
        let mine = missing_upto(self, high);
        let theirs = missing_upto(other, high);
        self.holes = intersect(&mine, &theirs);
        self.high = high;
        self.check_invariants();
    }

    /// Whether `other` holds every record that this row holds.
    pub(super) fn within(&self, other: &Self) -> bool {
        let held = subtract(&[(1, self.high)], &self.holes);
        let lacking = missing_upto(other, self.high.max(other.high));
        intersect(&held, &lacking).is_empty()
    }
}

fn missing_upto(row: &Row, high: u64) -> Vec<(u64, u64)> {
    let mut missing = row.holes.clone();
    if row.high < high {
        match missing.last_mut() {
            Some(last) if last.1 == row.high => last.1 = high,
            _ => missing.push((row.high + 1, high)),
        }
    }
    missing
}

/// Returns the intersection of two lists. Each is ascending and its ranges do not overlap; takes linear time.
fn intersect(mut a: &[(u64, u64)], mut b: &[(u64, u64)]) -> Vec<(u64, u64)> {
    let mut out = Vec::new();
    while let ([x, more_a @ ..], [y, more_b @ ..]) = (a, b) {
        let (first, last) = (x.0.max(y.0), x.1.min(y.1));
        if first <= last {
            out.push((first, last));
        }
        if x.1 < y.1 {
            a = more_a;
        } else {
            b = more_b;
        }
    }
    out
}

/// Returns the ranges in `from` and not in `what`, under the conditions of [`intersect`].
fn subtract(from: &[(u64, u64)], mut what: &[(u64, u64)]) -> Vec<(u64, u64)> {
    let mut rest = Vec::with_capacity(from.len());
    for &(start, last) in from {
        while let [cut, more @ ..] = what
            && cut.1 < start
        {
            what = more;
        }
        let mut next = Some(start).filter(|start| *start <= last);
        for cut in what.iter().take_while(|cut| cut.0 <= last) {
            let Some(first) = next else { break };
            if first < cut.0 {
                rest.push((first, cut.0 - 1));
            }
            next = cut.1.checked_add(1).filter(|first| *first <= last);
        }
        rest.extend(next.map(|first| (first, last)));
    }
    rest
}

/// Appends a row: highest, number of holes, holes.
pub fn encode_row(row: &Row, out: &mut Vec<u8>) {
    put_varint(out, row.high);
    put_varint(out, row.holes.len() as u64);
    for (first, last) in &row.holes {
        put_varint(out, *first);
        put_varint(out, *last);
    }
}

/// Reads a row.
pub fn decode_row(reader: &mut Reader<'_>) -> Result<Row, DecodeError> {
    let high = reader.varint("highest sequence")?;
    let count = reader.varint("hole count")?;
    let mut holes = Vec::new();
    for _ in 0..count {
        let (first, last) = (reader.varint("hole start")?, reader.varint("hole end")?);
        let floor = holes.last().map_or(0, |(_, last): &(u64, u64)| *last);
        if first <= floor || last < first || last > high {
            return Err(reader.error("holes in order"));
        }
        holes.push((first, last));
    }
    Ok(Row { high, holes })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Returns the numbers in some ranges.
    fn numbers(ranges: &[(u64, u64)]) -> BTreeSet<u64> {
        ranges
            .iter()
            .flat_map(|(first, last)| *first..=*last)
            .collect()
    }

    /// Returns the ranges of the set bits among the lowest twelve.
    fn ranges(bits: u32) -> Vec<(u64, u64)> {
        let mut out: Vec<(u64, u64)> = Vec::new();
        for number in (0..12).filter(|number| bits & (1 << number) != 0) {
            match out.last_mut() {
                Some(last) if last.1 + 1 == number => last.1 = number,
                _ => out.push((number, number)),
            }
        }
        out
    }

    #[test]
    fn ranges_are_joined_and_cut_as_sets_are() {
        for a in (0..1 << 12).step_by(7) {
            for b in (0..1 << 12).step_by(61) {
                let (one, two) = (ranges(a), ranges(b));
                let (in_one, in_two) = (numbers(&one), numbers(&two));
                assert_eq!(numbers(&intersect(&one, &two)), &in_one & &in_two);
                assert_eq!(numbers(&subtract(&one, &two)), &in_one - &in_two);
            }
        }
        assert_eq!(subtract(&[(1, 0)], &[]), []);
        assert_eq!(subtract(&[(1, u64::MAX)], &[(5, u64::MAX)]), [(1, 4)]);
    }

    /// A hello may list as many holes as fit into a frame, so comparing all pairs would take too long.
    #[test]
    fn many_holes_take_linear_time() {
        let holes = |offset: u64| {
            (1..1_000_000)
                .map(|at| (4 * at + offset, 4 * at + offset))
                .collect()
        };
        let row = |offset| Row {
            high: 5_000_000,
            holes: holes(offset),
        };
        let (mut one, two) = (row(0), row(1));
        assert!(!one.within(&two));
        one.join(&two);
        assert_eq!(one.holes, []);
    }
}

//! Summary rows: a status shows the old, closed origins of a group as one row of its version vector.
//!
//! A summary has the highest epoch and the sum of the sequences of its origins, so counts of records
//! are the same with and without it. Its incarnation is `folded-` and the XOR of theirs. Every
//! instance that holds the listed rows of a group also holds the origins in its summary.

use super::{InstanceStatus, VvRow};
use crate::ids::{Epoch, ServerId};

const PREFIX: &str = "folded-";

impl VvRow {
    /// Returns the summary of rows of one group, which may include a summary; `None` for no rows.
    pub fn summary<'r>(rows: impl Iterator<Item = &'r Self>) -> Option<Self> {
        let mut server_id = None;
        let mut epoch = Epoch::NONE;
        let mut bits = 0;
        let mut high = 0u64;
        for row in rows {
            let digits = row.incarnation.trim_start_matches(PREFIX);
            bits ^= u64::from_str_radix(digits, 16).ok()?;
            server_id = Some(row.server_id);
            epoch = epoch.max(row.epoch);
            high = high.saturating_add(row.high);
        }
        Some(Self {
            server_id: server_id?,
            epoch,
            incarnation: format!("{PREFIX}{bits:016x}"),
            high,
            holes: Vec::new(),
        })
    }

    /// Whether the row represents several origins.
    pub fn is_summary(&self) -> bool {
        self.incarnation.starts_with(PREFIX)
    }

    /// Returns the subset of `rows` that `held` must list to prove that its instance has all of them. The two vectors
    /// may summarise different origins, or none.
    pub fn to_compare<'r>(rows: &'r [Self], held: &[Self]) -> Vec<&'r Self> {
        let is_listed = |row: &Self| {
            let is_same_origin =
                |other: &Self| !other.is_summary() && other.incarnation == row.incarnation;
            held.iter().any(is_same_origin)
        };
        let mut left: Vec<&Self> = rows.iter().collect();
        for summary in held.iter().filter(|row| row.is_summary()) {
            let may_be_in = |row: &Self| {
                row.server_id == summary.server_id && row.epoch <= summary.epoch && !is_listed(row)
            };
            let candidates = rows.iter().filter(|row| may_be_in(row));
            if Self::summary(candidates).as_ref() == Some(summary) {
                left.retain(|row| !may_be_in(row));
            }
        }
        // With holes, the listed rows do not prove anything about others.
        if held.iter().all(|row| row.holes.is_empty()) {
            left.retain(|row| !row.is_summary());
        }
        left
    }
}

impl InstanceStatus {
    /// Applies [`VvRow::to_compare`] to all databases, and pairs each row with the row of `other` for the same origin.
    pub fn rows_to_compare<'s>(
        &'s self,
        other: &'s Self,
    ) -> impl Iterator<Item = (&'s VvRow, Option<&'s VvRow>)> {
        self.databases.iter().flat_map(|database| {
            let mut theirs = other.databases.iter();
            let theirs = theirs.find(|one| one.database == database.database);
            let held = theirs.map_or(&[][..], |one| &one.version_vector);
            let rows = VvRow::to_compare(&database.version_vector, held);
            rows.into_iter().map(move |row| {
                let is_same_origin = |one: &&VvRow| {
                    (one.server_id, one.epoch) == (row.server_id, row.epoch)
                        && one.incarnation == row.incarnation
                };
                (row, held.iter().find(is_same_origin))
            })
        })
    }

    /// Returns the number of records of a group that this instance has and `other` lacks.
    pub fn missing_at(&self, other: &Self, server_id: ServerId) -> u64 {
        let rows = self.rows_to_compare(other);
        let rows = rows.filter(|(row, _)| row.server_id == server_id);
        rows.map(|(row, there)| row.high.saturating_sub(there.map_or(0, |there| there.high)))
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A vector of ten origins, of which the first `folded` are in a summary.
    fn vector(folded: usize) -> Vec<VvRow> {
        let row = |number: u64| VvRow {
            server_id: ServerId(1),
            epoch: Epoch(1 + number / 8),
            incarnation: format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
            high: number,
            holes: Vec::new(),
        };
        let mut rows: Vec<VvRow> = (1..=10).map(row).collect();
        let old: Vec<VvRow> = rows.drain(..folded).collect();
        rows.extend(VvRow::summary(old.iter()));
        rows
    }

    fn holds(held: &[VvRow], rows: &[VvRow]) -> bool {
        let rows = VvRow::to_compare(rows, held);
        rows.iter().all(|row| row.is_reached_by(held))
    }

    #[test]
    fn equal_vectors_hold_each_other_however_they_are_folded() {
        for one in [0, 3, 6] {
            for other in [0, 3, 6] {
                assert!(holds(&vector(one), &vector(other)), "{one}, {other}");
            }
        }
    }

    #[test]
    fn a_summary_hides_neither_late_records_nor_unknown_origins_nor_holes() {
        let mut late = vector(0);
        late[1].high += 1;
        assert!(!holds(&vector(6), &late));
        let mut unknown = vector(0);
        unknown[1].incarnation = "00000000000000ff".to_owned();
        assert!(!holds(&vector(6), &unknown));
        let mut damaged = vector(0);
        damaged[1].holes.push((1, 1));
        assert!(!holds(&damaged, &vector(6)));
    }
}

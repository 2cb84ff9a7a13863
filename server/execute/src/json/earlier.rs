//! Objects and arrays as release 0.1.0 stores them: each child has a cell, and a prefix follows from the path alone.
//! They are read and edited, and can contain packed values, but not the other way round.

use super::changes::{Change, Changes};
use super::failure::Result;
use super::position::{self, APPENDED_MIN};
use siphasher::sip128::SipHasher13;
use std::ops::Range;
use tandem_merge::Elements;
use tandem_merge::document::{Content, ID_BYTES, Part};

/// Returns the prefix of the value whose cell has this name.
pub(super) fn prefix(name: &[u8]) -> [u8; ID_BYTES] {
    let hash = SipHasher13::new().hash(name).as_u128().to_le_bytes();
    std::array::from_fn(|at| hash[at])
}

/// Returns the ranks of an array's elements, without those beyond the length with which it was written. These are the
/// end of a longer array that was written concurrently, and has lost.
pub(super) fn visible_elements(
    cells: &Elements<'_>,
    prefix: &[u8],
    all: Range<usize>,
) -> [Range<usize>; 2] {
    let Some(cell) = cells.value(&Part::WrittenLength.name(prefix, &[])) else {
        return [all, 0..0];
    };
    let length = Content::decode(cell).place.min(APPENDED_MIN as u64);
    let rank =
        |number| cells.count_before(&Part::Elements.name(prefix, &position::written(number)));
    [all.start..rank(length as i64), rank(APPENDED_MIN)..all.end]
}

/// Removes all that is stored under the name of a cell, including what concurrent writes of another type have left.
pub(super) fn remove_under(changes: &mut Changes, stored: &Elements<'_>, name: &[u8]) -> Result {
    for child in changes.names_from(stored, &prefix(name)) {
        if child.get(ID_BYTES) != Some(&(Part::Below as u8)) {
            remove_under(changes, stored, &child)?;
        }
        changes.push(child, Change::Remove)?;
    }
    Ok(())
}

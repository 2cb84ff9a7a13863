//! Objects and arrays as release 0.1.0 stores them: each child has a cell, and a prefix follows from the path alone.
//! They are written only while that release is linked. They can contain packed values, but not the other way round.

use super::changes::{Change, Changes};
use super::failure::{Failure, Result};
use super::position::{self, APPENDED_MIN};
use super::scan;
use super::value::{Shape, unquote};
use siphasher::sip128::SipHasher13;
use std::ops::Range;
use tandem_merge::Elements;
use tandem_merge::document::{Content, Form, ID_BYTES, Part};

/// Most cells of one value.
const CELLS_MAX: usize = 2_000_000;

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

/// Fails if canonical JSON needs too many cells.
pub(super) fn check_size(json: &[u8]) -> Result {
    if json.len() > CELLS_MAX && count_cells(json) > CELLS_MAX {
        return Err(Failure::new(format_args!(
            "a document can have at most {CELLS_MAX} values while release 0.1.0 is linked; upgrade all instances"
        )));
    }
    Ok(())
}

fn count_cells(json: &[u8]) -> usize {
    let own = match Shape::of(json) {
        Shape::Array => 2,
        Shape::Object => 1,
        _ => return 1,
    };
    scan::children(json).fold(own, |sum, (_, child)| sum + count_cells(child))
}

/// Writes canonical JSON to the cell with this name.
pub(super) fn write(
    changes: &mut Changes,
    stored: Option<&Elements<'_>>,
    name: Vec<u8>,
    place: u64,
    json: &[u8],
) -> Result {
    let put = |place, body: &[u8]| {
        Change::Put(
            Content {
                place,
                form: Form::Plain,
                body,
            }
            .encode(),
        )
    };
    let shape = Shape::of(json);
    if !matches!(shape, Shape::Object | Shape::Array) {
        return changes.push(name, put(place, json));
    }
    // An expiry can leave members without their object.
    if let Some(stored) = stored {
        remove_under(changes, stored, &name)?;
    }
    let prefix = prefix(&name);
    let mut count: u64 = 0;
    for (quoted, child) in scan::children(json) {
        if shape == Shape::Array {
            let name = Part::Elements.name(&prefix, &position::written(count as i64));
            write(changes, stored, name, 0, child)?;
        } else {
            let name = Part::Members.name(&prefix, &unquote(quoted));
            write(changes, stored, name, count, child)?;
        }
        count += 1;
    }
    if shape == Shape::Array {
        changes.push(Part::WrittenLength.name(&prefix, &[]), put(count, &[]))?;
    }
    changes.push(name, put(place, &json[..1]))
}

//! Validates the elements of a leaf from disk, so that the accessors of [`Leaf`] can index its bytes without checks.

use super::{FAR, FULL, Leaf, NEAR, SHORT_NAME};
use crate::cell::Cell;
use crate::codec::{DecodeError, Reader};

impl Leaf<'_> {
    /// Whether the elements are well formed and fill the bytes from the offset `first` to the end.
    pub(super) fn has_valid_rows(self, first: usize) -> bool {
        let (rows, mut start) = (&self.bytes[first..], 0);
        for index in 0..self.len {
            let end = self.end(index);
            if rows
                .get(start..end)
                .is_none_or(|row| check_row(row).is_err())
            {
                return false;
            }
            start = end;
        }
        start == rows.len()
    }
}

fn check_row(bytes: &[u8]) -> Result<(), DecodeError> {
    let mut reader = Reader::new(bytes);
    let head = reader.byte("element form")?;
    let mut name = usize::from(head) & SHORT_NAME;
    if name == SHORT_NAME {
        name += reader.varint32("name length")? as usize;
    }
    let value = reader.varint32("value length")? as usize;
    let form = head >> 6;
    if form == FAR {
        reader.varint32("origin")?;
    }
    if form == NEAR || form == FAR {
        for what in ["sequence", "time", "counter"] {
            reader.varint(what)?;
        }
    }
    reader.bytes(name + value, "name and value")?;
    if form == FULL {
        Cell::decode(&mut reader, &Some)?;
    }
    if reader.is_empty() {
        Ok(())
    } else {
        Err(reader.error("end of element"))
    }
}

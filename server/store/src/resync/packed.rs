//! The encoding of a chunk's objects: a sequence of keys with their states.
//!
//! ```text
//! 1 or 2 ...                  the whole state
//! 4                           a large object, whose parts follow after all other objects
//! 5 | last element  | state   a part; without a state there are no elements up to its end
//! ```

use tandem_merge::codec::{DecodeError, Reader, put_varint};
use tandem_merge::{Object, PartEnd};

const LATER: u8 = 4;
const PART: u8 = 5;

/// A key and its encoded state.
pub type KeyState<'a> = (&'a [u8], &'a [u8]);

/// Appends an object to a chunk's bytes.
pub fn pack_object(out: &mut Vec<u8>, key: &[u8], state: &[u8]) {
    put_varint(out, key.len() as u64);
    put_varint(out, state.len() as u64);
    out.extend_from_slice(key);
    out.extend_from_slice(state);
}

/// Announces a large object.
pub(super) fn pack_later(out: &mut Vec<u8>, key: &[u8]) {
    pack_object(out, key, &[LATER]);
}

/// Whether a state only announces a large object.
pub(super) fn is_later(state: &[u8]) -> bool {
    state == [LATER]
}

/// Appends a part of a large object.
pub(super) fn pack_part(
    out: &mut Vec<u8>,
    key: &[u8],
    part: Option<&Object>,
    end: Option<&PartEnd>,
) {
    let mut state = vec![PART];
    PartEnd::encode(end, &mut state);
    if let Some(part) = part {
        part.encode(&mut state);
    }
    pack_object(out, key, &state);
}

/// Returns a reader for the state of a part, after its first byte.
pub(super) fn part_of(state: &[u8]) -> Result<Reader<'_>, DecodeError> {
    let mut reader = Reader::new(state);
    if reader.byte("form of a part")? == PART {
        Ok(reader)
    } else {
        Err(reader.error("part of a large object"))
    }
}

/// If a chunk is a part, returns it without its elements.
pub(super) fn head_of_part(packed: &[u8]) -> Option<Vec<u8>> {
    let (key, state) = PackedObjects::new(packed).next_object().ok()??;
    let end = PartEnd::decode(&mut part_of(state).ok()?, &Some).ok()?;
    let mut head = Vec::new();
    pack_part(&mut head, key, None, end.as_ref());
    Some(head)
}

/// A reader of packed objects, which are in order of (hash, key).
#[derive(Debug, Clone, Copy)]
pub struct PackedObjects<'a>(Reader<'a>);

impl<'a> PackedObjects<'a> {
    /// Reads what [`pack_object`] wrote.
    pub fn new(packed: &'a [u8]) -> Self {
        Self(Reader::new(packed))
    }

    pub(super) fn unread_bytes(&self) -> usize {
        self.0.rest().len()
    }

    /// Returns the next key and state, or `None` at the end.
    pub fn next_object(&mut self) -> Result<Option<KeyState<'a>>, DecodeError> {
        let reader = &mut self.0;
        if reader.is_empty() {
            return Ok(None);
        }
        let key = reader.varint("key length")? as usize;
        let state = reader.varint("state length")? as usize;
        Ok(Some((
            reader.bytes(key, "packed key")?,
            reader.bytes(state, "packed state")?,
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_objects_round_trip_and_truncated_ones_are_errors() {
        let mut out = Vec::new();
        pack_object(&mut out, b"key", b"state");
        pack_object(&mut out, b"", b"");
        let mut objects = PackedObjects::new(&out);
        assert_eq!(
            objects.next_object(),
            Ok(Some((&b"key"[..], &b"state"[..])))
        );
        assert_eq!(objects.next_object(), Ok(Some((&b""[..], &b""[..]))));
        assert_eq!(objects.next_object(), Ok(None));
        for cut in 1..10 {
            assert!(
                PackedObjects::new(&out[..cut]).next_object().is_err(),
                "cut at {cut}"
            );
        }
    }
}

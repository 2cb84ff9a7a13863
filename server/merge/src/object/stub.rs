//! Stubs: what `SET` has to know about a string that it replaces.
//!
//! ```text
//! deadline + 1, or 0 for none | (origin, sequence) of each write
//! ```

use super::encode::stored_scalar;
use super::packed::Scalar;
use super::{Object, Repr};
use crate::codec::{Reader, put_varint};
use crate::context::Context;
use crate::origin::{Dot, OriginIndex};
use crate::stamp::NEVER;

impl Object {
    /// Returns the stub of an encoded state, if it is a string without contributions and concurrent writes.
    pub fn stub_of(state: &[u8]) -> Option<Vec<u8>> {
        let scalar = stored_scalar(state).filter(|scalar| scalar.entry.is_none())?;
        let (born, value) = (scalar.born?.0, scalar.value?.0);
        let (ttl, _, deadline) = scalar.ttl.unwrap_or((born, 0, NEVER));
        let mut stub = Vec::new();
        put_varint(&mut stub, deadline.wrapping_add(1));
        for same in [born, value, ttl].chunk_by(Dot::eq) {
            put_varint(&mut stub, same[0].origin.0.into());
            put_varint(&mut stub, same[0].sequence);
        }
        Some(stub)
    }

    /// Returns a stand-in for the string of a stub: it has the same expiry, and a `SET` with this context gives the same
    /// result on both. Returns `None` if the `SET` leaves a part of the string, or if the stub is invalid.
    pub fn from_stub(key: &[u8], stub: &[u8], context: Context<'_>) -> Option<Self> {
        let mut reader = Reader::new(stub);
        let deadline = reader.varint("deadline").ok()?.wrapping_sub(1);
        loop {
            let dot = Dot {
                origin: OriginIndex(reader.varint32("origin").ok()?),
                sequence: reader.varint("sequence").ok()?,
            };
            if !context.covers(dot) {
                return None;
            }
            if reader.is_empty() {
                let empty = Scalar::set(key, &[], deadline, (dot, 1));
                return Some(Self(Repr::Inline(empty.pack(0))));
            }
        }
    }
}

//! Stubs: the facts that are needed to replace a string, or to remove it when it has expired.
//!
//! ```text
//! deadline + 1, or 0 for none | (origin, sequence) of each write | optional `EXPIRES_WHOLE`
//! ```

use super::encode::stored_scalar;
use super::packed::Scalar;
use super::{Object, Repr};
use crate::codec::{Reader, put_varint};
use crate::context::Context;
use crate::origin::{Dot, OriginIndex};
use crate::stamp::{NEVER, Stamp};

/// Ends the stub of a string that has a deadline, and no write after it. A dot is longer.
const EXPIRES_WHOLE: &[u8] = &[1];

fn read_dot(reader: &mut Reader<'_>) -> Option<Dot> {
    Some(Dot {
        origin: OriginIndex(reader.varint32("origin").ok()?),
        sequence: reader.varint("sequence").ok()?,
    })
}

impl Object {
    /// Returns the stub of an encoded state, if it is a string without contributions and concurrent writes.
    pub fn stub_of(state: &[u8]) -> Option<Vec<u8>> {
        let scalar = stored_scalar(state).filter(|scalar| scalar.entry.is_none())?;
        let (born, value) = (scalar.born?.0, scalar.value?.0);
        let (ttl, ttl_stamp, deadline) = scalar.ttl.unwrap_or((born, 0, NEVER));
        let types = scalar.type_write().into_iter();
        if scalar.ttl_write().is_some_and(|it| it.is_orphan(types)) {
            return None;
        }
        let mut stub = Vec::new();
        put_varint(&mut stub, deadline.wrapping_add(1));
        for same in [born, value, ttl].chunk_by(Dot::eq) {
            put_varint(&mut stub, same[0].origin.0.into());
            put_varint(&mut stub, same[0].sequence);
        }
        if deadline != NEVER && scalar.newest().max(ttl_stamp) < deadline {
            stub.extend_from_slice(EXPIRES_WHOLE);
        }
        Some(stub)
    }

    /// Returns the deadline in a stub and the write that set it, if all of the string expires then. An `Expire` up to
    /// that time gives the same result on the string and on its [stand-in](Self::from_stub).
    pub fn expiry_of_stub(stub: &[u8]) -> Option<(Stamp, Dot)> {
        let mut reader = Reader::new(stub);
        let deadline = reader.varint("deadline").ok()?.wrapping_sub(1);
        loop {
            let dot = read_dot(&mut reader)?;
            if reader.rest() == EXPIRES_WHOLE {
                return Some((deadline, dot));
            }
        }
    }

    /// Returns a stand-in for the string of a stub: it has the same expiry, and a `SET` with this context gives the same
    /// result on both. Returns `None` if the `SET` leaves a part of the string, or if the stub is invalid.
    pub fn from_stub(key: &[u8], stub: &[u8], context: Context<'_>) -> Option<Self> {
        let mut reader = Reader::new(stub);
        let deadline = reader.varint("deadline").ok()?.wrapping_sub(1);
        loop {
            let dot = read_dot(&mut reader)?;
            if !context.covers(dot) {
                return None;
            }
            if reader.is_empty() || reader.rest() == EXPIRES_WHOLE {
                let empty = Scalar::set(key, &[], deadline, 0, (dot, 1));
                return Some(Self(Repr::Inline(empty.pack(0))));
            }
        }
    }
}

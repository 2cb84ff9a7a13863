//! Values are read in pieces, so that a collection never has to fit in memory or in one record.

use crate::bloom::rdb::FilterPiece;
use crate::env::Env;
use crate::json::edit::restore;
use crate::json::packed::Packed;
use crate::stream::StreamPiece;
use tandem_merge::{Draft, Kind, NEVER, Side};

/// Bytes that a record needs for an element besides its name and value.
const ELEMENT_BYTES: usize = 4;

/// A string, or an element of a collection.
#[derive(Debug, Clone, PartialEq)]
pub enum Piece {
    /// A string.
    String(Vec<u8>),
    /// The next element of a list.
    Item(Vec<u8>),
    /// A member of a set.
    Member(Vec<u8>),
    /// A member of a sorted set, and its score.
    Scored(Vec<u8>, f64),
    /// A field of a hash, and its value.
    Field(Vec<u8>, Vec<u8>),
    /// A field of a hash, its value, and its expiry in Unix milliseconds.
    ExpiringField(Vec<u8>, Vec<u8>, i64),
    /// A part of a stream.
    Stream(StreamPiece),
    /// A JSON document, as text and packed.
    Document(Vec<u8>, Box<Packed>),
    /// A part of a Bloom filter.
    Filter(FilterPiece),
}

impl Piece {
    /// Returns the approximate size of the piece in a record.
    pub fn bytes(&self) -> usize {
        let content = match self {
            Self::String(text) | Self::Item(text) | Self::Member(text) => text.len(),
            Self::Scored(member, _) => member.len() + size_of::<f64>(),
            Self::Field(name, value) => name.len() + value.len(),
            Self::ExpiringField(name, value, _) => {
                3 * (name.len() + size_of::<i64>()) + value.len()
            }
            Self::Stream(piece) => piece.bytes(),
            Self::Document(_, value) => value.bytes(),
            Self::Filter(piece) => piece.bytes(),
        };
        content + ELEMENT_BYTES
    }

    /// Adds the piece to a key that holds only the earlier pieces of the same value.
    pub fn write(&self, key: &[u8], draft: &mut Draft<'_>, env: &Env<'_>) {
        match self {
            Self::String(value) => draft.set(key, value, NEVER),
            Self::Item(value) => _ = draft.push(key, Side::Right, value),
            Self::Member(member) => _ = draft.put(key, Kind::Set, member, &[]),
            Self::Scored(member, score) => {
                draft.put(key, Kind::Zset, member, &score.to_le_bytes());
            }
            Self::Field(name, value) => _ = draft.put(key, Kind::Hash, name, value),
            Self::ExpiringField(name, value, unix_ms) => {
                draft.put(key, Kind::Hash, name, value);
                draft.expire_field(key, name, env.deadline_at(*unix_ms));
            }
            Self::Stream(piece) => piece.write(key, draft),
            Self::Document(_, value) => restore(value, key, draft, env),
            Self::Filter(piece) => piece.write(key, draft),
        }
    }
}

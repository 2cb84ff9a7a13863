//! The note before each part of a *joint write*, which is one command or transaction with records in several databases.
//!
//! ```text
//! 0 u64 | number u64 | database varint ...        (little endian)
//! ```
//!
//! The note is an entry of the class of sync points. Its first field makes it one that claims nothing, so only a reader
//! that looks for joint writes has to know it.

use super::format::{Class, Entry};
use tandem_merge::codec::{Reader, put_varint};
use tandem_proto::StoredDatabase;

/// Identifies a joint write in the logs of one instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joint {
    /// Increases with each joint write. It follows the clock, so that it also does across restarts.
    pub number: u64,
    /// The databases that have a part.
    pub databases: Vec<StoredDatabase>,
}

impl Joint {
    /// Returns the joint write of which the next record is a part, if the entry is such a note.
    #[inline]
    pub fn noted_in(entry: &Entry<'_>) -> Option<Self> {
        if entry.class != Class::SyncPoint {
            return None;
        }
        let mut reader = Reader::new(entry.payload.get(size_of::<u64>()..)?);
        let number = reader.fixed64("number of a joint write").ok()?;
        let mut databases = Vec::new();
        while !reader.is_empty() {
            databases.push(StoredDatabase(reader.varint32("database").ok()?));
        }
        Some(Self { number, databases })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = [0, self.number].map(u64::to_le_bytes).concat();
        for database in &self.databases {
            put_varint(&mut out, u64::from(database.0));
        }
        out
    }
}

//! The entries as links carry them.
//!
//! An entry has the encoding of release 0.2.0, which lacks the subject and the count. If the receiver cannot derive
//! those, a *supplement* follows: a second entry with the same fingerprint and time, and an empty key. Release 0.2.0
//! discards it as a duplicate, so a link needs no negotiation.

use super::entry::Entry;
use std::sync::Arc;
use tandem_merge::codec::{DecodeError, Reader};
use tandem_proto::conflict::{Conflict, Write};

/// Appends an entry to a message.
pub(super) fn pack(entry: &Entry, out: &mut Vec<u8>) {
    entry.encode(out);
    if !entry.is_plain() {
        supplement_of(entry).encode(out);
    }
}

/// Reads all entries of a message.
pub(super) fn unpack(packed: &[u8]) -> Result<Vec<Entry>, DecodeError> {
    let mut reader = Reader::new(packed);
    let mut entries: Vec<Entry> = Vec::new();
    while !reader.is_empty() {
        let next = Entry::decode(&mut reader)?;
        match entries.last_mut() {
            Some(last) if last.fingerprint == next.fingerprint && next.conflict.key.is_empty() => {
                last.subject = next.conflict.loser.incarnation;
                last.set_count(next.conflict.loser.sequence);
            }
            _ => entries.push(next),
        }
    }
    Ok(entries)
}

fn supplement_of(entry: &Entry) -> Entry {
    let conflict = &entry.conflict;
    let carrier = Write {
        incarnation: entry.subject,
        sequence: conflict.count,
        value: None,
        ..conflict.loser
    };
    let conflict = Conflict {
        database: conflict.database,
        key: Vec::new(),
        field: None,
        rule: conflict.rule,
        loser: carrier.clone(),
        winner: carrier,
        count: 1,
    };
    Entry {
        conflict: Arc::new(conflict),
        ..*entry
    }
}

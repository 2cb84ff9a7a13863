//! Reads the journals of conflicts of several instances, and joins them into one list for the plugin and the live page.
//!
//! Clients choose the bytes of keys and values, so a [`Listing`] holds them as printable ASCII only.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use tandem_api::condition::rfc3339;
use tandem_proto::conflict::{COUNT_MAX, Conflict, ConflictId, Page, Rule, Write};
use tandem_proto::status::InstanceStatus;
use tandem_proto::{Epoch, ServerId};

use crate::error::{BoxError, chain};
use crate::instance_client::Connection;

/// The entries to read.
#[derive(Debug, Clone, Copy)]
pub struct Selection<'a> {
    /// Glob pattern for the keys.
    pub pattern: &'a str,
    /// Maximum number of entries.
    pub limit: usize,
    /// Time for all requests to one instance.
    pub timeout: Duration,
}

/// The newest matching entries of one instance.
#[derive(Debug)]
pub struct Reading {
    conflicts: Vec<Conflict>,
    dropped: u64,
}

/// The union of several journals.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Listing {
    /// The entries, newest first.
    pub conflicts: Vec<Entry>,
    /// Whether the limit has left out entries.
    pub has_more: bool,
    /// Number of entries that each journal has dropped, by instance. Journals overlap, so a sum would be too high.
    pub dropped: BTreeMap<String, u64>,
    /// The instances or shards that could not be read, with the reasons.
    pub unread: BTreeMap<String, String>,
}

/// A [`Conflict`] as text.
#[derive(Debug, Serialize)]
pub struct Entry {
    pub database: u32,
    pub key: String,
    pub field: Option<String>,
    pub rule: &'static str,
    pub loser: Side,
    pub winner: Side,
}

/// A [`Write`] as text.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Side {
    pub server_id: ServerId,
    pub epoch: Epoch,
    pub time: String,
    pub is_removal: bool,
    pub value: Option<String>,
    /// Number of bytes at the end of the value that the journal has not kept.
    pub omitted_bytes: u64,
}

impl Selection<'_> {
    /// Reads the journal of an instance. It reads beyond the limit, to learn whether there are more entries.
    pub async fn read(self, connection: &mut Connection) -> Result<Reading, BoxError> {
        tokio::time::timeout(self.timeout, self.read_pages(connection)).await?
    }

    async fn read_pages(self, connection: &mut Connection) -> Result<Reading, BoxError> {
        let reply = connection.call(&["TANDEM", "STATUS"], self.timeout).await?;
        let status: InstanceStatus = serde_json::from_slice(reply.as_bytes().unwrap_or_default())?;
        let counts = status
            .conflicts
            .ok_or("its release has no journal of conflicts")?;
        let count = self.limit.saturating_add(1).min(COUNT_MAX).to_string();
        let mut conflicts = Vec::new();
        let mut cursor = "0".to_owned();
        loop {
            let words = [
                "TANDEM",
                "CONFLICTS",
                &cursor,
                "MATCH",
                self.pattern,
                "COUNT",
                &count,
                "REV",
            ];
            let reply = connection.call(&words, self.timeout).await?;
            let page = Page::parse(&reply).ok_or("the reply to TANDEM CONFLICTS cannot be read")?;
            conflicts.extend(page.conflicts);
            if page.cursor == 0 || conflicts.len() > self.limit {
                return Ok(Reading {
                    conflicts,
                    dropped: counts.dropped,
                });
            }
            cursor = page.cursor.to_string();
        }
    }
}

impl Listing {
    /// Joins the readings of the named instances.
    pub fn join(readings: Vec<(String, Result<Reading, BoxError>)>, limit: usize) -> Self {
        let mut listing = Self::default();
        let mut distinct = BTreeMap::new();
        for (name, reading) in readings {
            match reading {
                Ok(reading) => {
                    listing.dropped.insert(name, reading.dropped);
                    distinct.extend(identify(reading.conflicts));
                }
                Err(error) => {
                    let reason = chain(error.as_ref());
                    listing.unread.insert(name, escape(reason.as_bytes()));
                }
            }
        }
        let mut all: Vec<Conflict> = distinct.into_values().collect();
        all.sort_by_key(|conflict| Reverse(conflict.loser.time_ms));
        listing.conflicts = all.iter().take(limit).map(Entry::of).collect();
        listing.has_more = all.len() > limit;
        listing
    }
}

/// Numbers the entries of one journal that share an id. If it omits fields, all fields of one write have the same id.
fn identify(conflicts: Vec<Conflict>) -> Vec<((ConflictId, usize), Conflict)> {
    let mut counts = BTreeMap::<ConflictId, usize>::new();
    let mut identified = Vec::new();
    for conflict in conflicts {
        let count = counts.entry(conflict.id()).or_default();
        *count += 1;
        identified.push(((conflict.id(), *count), conflict));
    }
    identified
}

impl Entry {
    /// Escapes the key, the field and the values of a conflict.
    pub fn of(conflict: &Conflict) -> Self {
        // A journal that omits values has none on either side.
        let removes_json = |write: &Write, other: &Write| {
            conflict.rule == Rule::ReplacedParent && write.value.is_none() && other.value.is_some()
        };
        Self {
            database: conflict.database,
            key: escape(&conflict.key),
            field: conflict.field.as_deref().map(escape),
            rule: conflict.rule.name(),
            loser: Side {
                is_removal: conflict.rule == Rule::WriteOverRemoval
                    || removes_json(&conflict.loser, &conflict.winner),
                ..Side::of(&conflict.loser)
            },
            winner: Side {
                is_removal: removes_json(&conflict.winner, &conflict.loser),
                ..Side::of(&conflict.winner)
            },
        }
    }
}

impl Side {
    fn of(write: &Write) -> Self {
        let value = write.value.as_ref();
        Self {
            server_id: write.server_id,
            epoch: write.epoch,
            time: rfc3339(write.time_ms),
            is_removal: false,
            value: value.map(|it| escape(&it.bytes)),
            omitted_bytes: value.map_or(0, |it| it.length.saturating_sub(it.bytes.len() as u64)),
        }
    }
}

/// Returns printable ASCII, which `redis-cli` reads back between double quotes. Valid UTF-8 is escaped too, because
/// it has characters that are invisible or reorder a line.
fn escape(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}

#[cfg(test)]
mod tests {
    use tandem_proto::conflict::Excerpt;

    use super::*;

    fn conflict(text: &[u8], time_ms: u64) -> Conflict {
        let write = |server_id| Write {
            server_id: ServerId(server_id),
            epoch: Epoch(1),
            incarnation: 1,
            sequence: time_ms,
            time_ms,
            value: Some(Excerpt::of(text)),
        };
        Conflict {
            database: 0,
            key: text.to_vec(),
            field: Some(text.to_vec()),
            rule: Rule::LaterValue,
            loser: write(1),
            winner: write(2),
        }
    }

    fn join(limit: usize) -> Listing {
        let first = Reading {
            conflicts: vec![conflict(b"y", 2), conflict(b"x", 1)],
            dropped: 0,
        };
        let second = Reading {
            conflicts: vec![conflict(b"z", 3), conflict(b"y", 2)],
            dropped: 7,
        };
        let readings = vec![
            ("a".to_owned(), Ok(first)),
            ("b".to_owned(), Ok(second)),
            ("c".to_owned(), Err(BoxError::from("down\x1b[2J"))),
        ];
        Listing::join(readings, limit)
    }

    #[test]
    fn the_union_lists_each_conflict_once_and_newest_first() {
        for (limit, wanted, has_more) in [(3, "zyx", false), (2, "zy", true)] {
            let listing = join(limit);
            let keys: String = listing.conflicts.iter().map(|it| it.key.as_str()).collect();
            assert_eq!(keys, wanted);
            assert_eq!(listing.has_more, has_more);
        }
    }

    #[test]
    fn entries_that_differ_only_in_an_omitted_field_stay_apart() {
        let entry = Conflict {
            field: None,
            ..conflict(b"h", 1)
        };
        let mut readings = Vec::new();
        for name in ["a", "b"] {
            let reading = Reading {
                conflicts: vec![entry.clone(); 3],
                dropped: 0,
            };
            readings.push((name.to_owned(), Ok(reading)));
        }
        assert_eq!(Listing::join(readings, 10).conflicts.len(), 3);
    }

    #[test]
    fn the_union_names_its_gaps() {
        let listing = serde_json::json!(join(3));
        assert_eq!(listing["dropped"], serde_json::json!({"a": 0, "b": 7}));
        assert_eq!(listing["unread"], serde_json::json!({"c": r"down\x1b[2J"}));
    }

    #[test]
    fn keys_fields_and_values_become_printable_ascii() {
        let cases: [(&[u8], &str); 5] = [
            (b"\x1b[2J\r\n\x7f", r"\x1b[2J\r\n\x7f"),
            (b"\xc2\x9b", r"\xc2\x9b"),
            (b"a\xe2\x80\xaeb", r"a\xe2\x80\xaeb"),
            (b"\xff\x00", r"\xff\x00"),
            (br#"\x1b""#, r#"\\x1b\""#),
        ];
        for (bytes, wanted) in cases {
            let entry = Entry::of(&conflict(bytes, 1));
            for text in [
                Some(entry.key),
                entry.field,
                entry.loser.value,
                entry.winner.value,
            ] {
                assert_eq!(text.as_deref(), Some(wanted));
            }
        }
    }
}

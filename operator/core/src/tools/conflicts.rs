//! Reads the journals of conflicts of several instances, and joins them into one list for the plugin and the live page.
//!
//! Clients choose the bytes of keys and values, so a [`Listing`] holds them as visible characters only.

mod text;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use tandem_api::condition::rfc3339;
use tandem_api::instances::GroupStatus;
use tandem_proto::conflict::{COUNT_MAX, Conflict, ConflictId, Page, Rule, Write};
use tandem_proto::status::InstanceStatus;
use tandem_proto::{Epoch, ServerId};

use self::text::escape;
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

/// The names of the masters of a resource, by server id. Those of other clusters are unknown.
#[derive(Debug, Clone, Default)]
pub struct Masters(BTreeMap<ServerId, String>);

/// The newest matching entries of one instance.
#[derive(Debug)]
pub struct Reading {
    conflicts: Vec<Conflict>,
    dropped: u64,
    masters: Masters,
}

/// The union of several journals.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Listing {
    /// The entries, newest first.
    pub conflicts: Vec<Entry>,
    /// Whether the limit has left out entries.
    pub has_more: bool,
    /// Number of writes that each journal has dropped, by instance. Journals overlap, so a sum would be too high.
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
    /// Number of lost writes, of which `loser` is the latest.
    pub count: u64,
}

/// A [`Write`] as text.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Side {
    /// The name of the group, if it belongs to the resource.
    pub master: Option<String>,
    pub server_id: ServerId,
    pub epoch: Epoch,
    pub time: String,
    pub is_removal: bool,
    pub value: Option<String>,
    /// Number of bytes at the end of the value that the journal has not kept.
    pub omitted_bytes: u64,
}

impl Masters {
    /// Names each group as the names of its instances begin, such as `shop-a`.
    pub fn of(resource: &str, groups: &[GroupStatus]) -> Self {
        // An external member has server id 0, which in an entry means that the master is unknown.
        let own = groups.iter().filter(|group| group.server_id != 0);
        let named = own.map(|it| (ServerId(it.server_id), format!("{resource}-{}", it.name)));
        Self(named.collect())
    }
}

impl Selection<'_> {
    /// Reads the journal of an instance. It reads beyond the limit, to learn whether there are more entries.
    pub async fn read(
        self,
        connection: &mut Connection,
        masters: &Masters,
    ) -> Result<Reading, BoxError> {
        tokio::time::timeout(self.timeout, self.read_pages(connection, masters)).await?
    }

    async fn read_pages(
        self,
        connection: &mut Connection,
        masters: &Masters,
    ) -> Result<Reading, BoxError> {
        let reply = connection.call(&["TANDEM", "STATUS"], self.timeout).await?;
        let counts = InstanceStatus::parse(reply.as_bytes().unwrap_or_default())?.conflicts;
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
                    masters: masters.clone(),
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
        let mut journals = Vec::new();
        for (name, reading) in readings {
            match reading {
                Ok(reading) => {
                    listing.dropped.insert(name, reading.dropped);
                    journals.push(reading);
                }
                Err(error) => {
                    let reason = chain(error.as_ref());
                    listing.unread.insert(name, escape(reason.as_bytes()));
                }
            }
        }
        let mut all = union(&journals);
        all.sort_by_key(|(conflict, _)| Reverse(conflict.loser.time_ms));
        let shown = all.iter().take(limit);
        listing.conflicts = shown
            .map(|(conflict, masters)| Entry::of(conflict, masters))
            .collect();
        listing.has_more = all.len() > limit;
        listing
    }
}

/// Returns each conflict once with its highest count, unless another journal has folded it into a later one.
fn union(journals: &[Reading]) -> Vec<(&Conflict, &Masters)> {
    let folds: Vec<Folds> = journals.iter().map(Folds::of).collect();
    let mut distinct = BTreeMap::new();
    for journal in journals {
        for (id, conflict) in identify(&journal.conflicts) {
            if folds.iter().any(|it| it.includes(conflict)) {
                continue;
            }
            let chosen = distinct.entry(id).or_insert((conflict, &journal.masters));
            if conflict.count > chosen.0.count {
                chosen.0 = conflict;
            }
        }
    }
    distinct.into_values().collect()
}

/// The folded entries of one journal.
struct Folds {
    /// The sequence number of the latest loser of each [subject](subject_of).
    latest: BTreeMap<(ConflictId, Rule), u64>,
    /// The ids of all entries. If the journal omits fields, different fields seem to have the same subject.
    listed: BTreeSet<ConflictId>,
}

impl Folds {
    fn of(journal: &Reading) -> Self {
        let folded = journal.conflicts.iter().filter(|it| it.count > 1);
        Self {
            latest: folded
                .map(|it| (subject_of(it), it.loser.sequence))
                .collect(),
            listed: journal.conflicts.iter().map(Conflict::id).collect(),
        }
    }

    fn includes(&self, conflict: &Conflict) -> bool {
        let latest = self.latest.get(&subject_of(conflict));
        latest.is_some_and(|it| *it > conflict.loser.sequence)
            && !self.listed.contains(&conflict.id())
    }
}

/// Returns the parts that the repeats of a conflict have in common.
fn subject_of(conflict: &Conflict) -> (ConflictId, Rule) {
    let mut any = conflict.clone();
    any.loser.sequence = 0;
    (any.id(), any.rule)
}

/// Numbers the entries of one journal that share an id. If it omits fields, all fields of one write have the same id.
fn identify(conflicts: &[Conflict]) -> Vec<((ConflictId, usize), &Conflict)> {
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
    /// Escapes the key, the field and the values of a conflict, and names its masters.
    pub fn of(conflict: &Conflict, masters: &Masters) -> Self {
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
                ..Side::of(&conflict.loser, masters)
            },
            winner: Side {
                is_removal: removes_json(&conflict.winner, &conflict.loser),
                ..Side::of(&conflict.winner, masters)
            },
            count: conflict.count,
        }
    }
}

impl Side {
    fn of(write: &Write, masters: &Masters) -> Self {
        let value = write.value.as_ref();
        Self {
            master: masters.0.get(&write.server_id).cloned(),
            server_id: write.server_id,
            epoch: write.epoch,
            time: rfc3339(write.time_ms),
            is_removal: false,
            value: value.map(|it| escape(&it.bytes)),
            omitted_bytes: value.map_or(0, |it| it.length.saturating_sub(it.bytes.len() as u64)),
        }
    }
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
            count: 1,
        }
    }

    fn join(limit: usize) -> Listing {
        let first = Reading {
            conflicts: vec![conflict(b"y", 2), conflict(b"x", 1)],
            dropped: 0,
            masters: Masters::default(),
        };
        let second = Reading {
            conflicts: vec![conflict(b"z", 3), conflict(b"y", 2)],
            dropped: 7,
            masters: Masters::default(),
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
                masters: Masters::default(),
            };
            readings.push((name.to_owned(), Ok(reading)));
        }
        assert_eq!(Listing::join(readings, 10).conflicts.len(), 3);
    }

    #[test]
    fn a_folded_entry_replaces_the_earlier_states_that_other_journals_have() {
        let mut readings = Vec::new();
        for (time_ms, count) in [(5, 4), (9, 1), (9, 8), (2, 1), (9, 3)] {
            let entry = Conflict {
                count,
                ..conflict(b"hot", time_ms)
            };
            let reading = Reading {
                conflicts: vec![entry],
                dropped: 0,
                masters: Masters::default(),
            };
            readings.push((format!("{time_ms}-{count}"), Ok(reading)));
        }
        let listing = Listing::join(readings, 10);
        let counts: Vec<u64> = listing.conflicts.iter().map(|it| it.count).collect();
        assert_eq!(counts, [8]);
    }

    #[test]
    fn the_union_names_its_gaps() {
        let listing = serde_json::json!(join(3));
        assert_eq!(listing["dropped"], serde_json::json!({"a": 0, "b": 7}));
        assert_eq!(listing["unread"], serde_json::json!({"c": r"down\x1b[2J"}));
    }

    #[test]
    fn keys_fields_and_values_become_visible_characters() {
        let cases: [(&[u8], &str); 6] = [
            ("größe".as_bytes(), "größe"),
            (b"\x1b[2J\r\n\x7f", r"\x1b[2J\r\n\x7f"),
            (b"\xc2\x9b", r"\xc2\x9b"),
            (b"a\xe2\x80\xaeb", r"a\xe2\x80\xaeb"),
            (b"\xff\x00", r"\xff\x00"),
            (br#"\x1b""#, r#"\\x1b\""#),
        ];
        for (bytes, wanted) in cases {
            let entry = Entry::of(&conflict(bytes, 1), &Masters::default());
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

//! The steps that read a stream: its entries, its counters, and the consumers and pending entries of each group.

use anyhow::{Context as _, Result, ensure};
use tandem_execute::KeyCommand;
use tandem_proto::value::Value;

use super::dialect::Dialect;
use super::late::LateEntries;
use super::part::Part;
use crate::exchange::{Bytes, Request, field, list, tuple, word, words};

pub(super) enum Step {
    /// Entries from this id on.
    Entries(Bytes),
    Counters,
    Groups,
    /// Asks for the late entries of a group.
    Unread(Bytes),
    Consumers(Bytes),
    Pending {
        group: Bytes,
        from: Bytes,
    },
    /// Looks up the entries that are pending, because no command can make a deleted entry pending.
    Claims {
        group: Bytes,
        rows: Vec<PendingRow>,
    },
}

/// Id, consumer, idle milliseconds and number of deliveries.
type PendingRow = [Bytes; 4];

/// Result of a step.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) parts: Vec<Part>,
    /// Steps that follow, the last one first.
    pub(super) steps: Vec<Step>,
    /// Parts for the pending ids of deleted entries, which can be compared but not written.
    pub(super) omitted: Vec<Part>,
    pub(super) late: Option<LateEntries>,
}

impl Step {
    pub(super) fn request(&self, key: &[u8], count: &[u8], request: &mut Request) {
        match self {
            Self::Entries(from) => {
                request.push(&[b"XRANGE", key, from, b"+", b"COUNT", count]);
            }
            Self::Unread(group) => request.push(&[b"XPENDING", key, group, b"UNREAD"]),
            Self::Counters => request.push(&[b"XINFO", b"STREAM", key]),
            Self::Groups => request.push(&[b"XINFO", b"GROUPS", key]),
            Self::Consumers(group) => request.push(&[b"XINFO", b"CONSUMERS", key, group]),
            Self::Pending { group, from } => {
                request.push(&[b"XPENDING", key, group, from, b"+", count]);
            }
            Self::Claims { rows, .. } => {
                for [id, ..] in rows {
                    request.push(&[b"XRANGE", key, id, id]);
                }
            }
        }
    }

    /// Interprets the replies to [`Self::request`], which asked for `count` elements.
    pub(super) fn accept(
        self,
        mut replies: Vec<Value>,
        count: usize,
        dialect: Dialect,
    ) -> Result<Progress> {
        let mut out = Progress::default();
        let mut reply = || replies.pop().context("no reply");
        match self {
            Self::Entries(_) => {
                let entries = list(reply()?)?;
                let (is_full, mut next) = (entries.len() >= count, None);
                for entry in entries {
                    let [id, fields] = tuple(entry)?;
                    let id = word(id)?;
                    next = successor(&id);
                    out.add(KeyCommand::add_entry(id, words(fields)?));
                }
                out.steps.push(
                    next.filter(|_| is_full)
                        .map_or(Self::Counters, Self::Entries),
                );
            }
            Self::Counters => out.counters(&reply()?, dialect)?,
            Self::Groups => {
                for group in list(reply()?)? {
                    out.group(&group, dialect)?;
                }
            }
            Self::Unread(group) => out.late = LateEntries::parse(group, reply()?)?,
            Self::Consumers(group) => {
                for consumer in list(reply()?)? {
                    out.add(KeyCommand::add_consumer(
                        &group,
                        &required(&consumer, "name")?,
                    ));
                }
            }
            Self::Pending { group, .. } => {
                let mut rows = Vec::new();
                for row in list(reply()?)? {
                    let [id, consumer, idle, deliveries] = tuple(row)?.map(word);
                    rows.push([id?, consumer?, idle?, deliveries?]);
                }
                if let Some([last, ..]) = rows.last() {
                    if let Some(from) = successor(last).filter(|_| rows.len() >= count) {
                        let group = group.clone();
                        out.steps.push(Self::Pending { group, from });
                    }
                    out.steps.push(Self::Claims { group, rows });
                }
            }
            Self::Claims { group, rows } => {
                for (row, entry) in rows.into_iter().zip(replies) {
                    let part = claim(&group, row);
                    if list(entry)?.is_empty() {
                        out.omitted.push(part);
                    } else {
                        out.parts.push(part);
                    }
                }
            }
        }
        Ok(out)
    }
}

impl Progress {
    fn add(&mut self, command: KeyCommand) {
        self.parts.push(Part::Command(command));
    }

    fn counters(&mut self, info: &Value, dialect: Dialect) -> Result<()> {
        // Pika has no groups, and never answers a question about them.
        if dialect.pika().is_none() {
            self.steps.push(Step::Groups);
        }
        let is_empty = required(info, "length")? == b"0";
        if dialect.omits_stream_counters {
            ensure!(!is_empty, "Pika has no empty streams; delete it");
            return Ok(());
        }
        if is_empty {
            self.parts
                .extend(KeyCommand::create_stream().map(Part::Command));
        }
        let [added, removed] =
            ["entries-added", "max-deleted-entry-id"].map(|it| required(info, it).ok());
        self.add(KeyCommand::set_ids(
            required(info, "last-generated-id")?,
            added,
            removed,
        ));
        Ok(())
    }

    fn group(&mut self, info: &Value, dialect: Dialect) -> Result<()> {
        let group = required(info, "name")?;
        // Kvrocks 2.14 reports 0 entries read for a group that has read some.
        let read = required(info, "entries-read")
            .ok()
            .filter(|_| !dialect.is_kvrocks());
        let last = required(info, "last-delivered-id")?;
        let lag = field(info, "lag").and_then(Value::as_integer).unwrap_or(0);
        self.steps.push(Step::Consumers(group.clone()));
        self.steps.push(Step::Pending {
            group: group.clone(),
            from: "-".into(),
        });
        if dialect.has_late_entries && lag > 0 {
            self.steps.push(Step::Unread(group.clone()));
        }
        self.add(KeyCommand::set_group(true, &group, last, read));
        Ok(())
    }
}

/// Returns the part that makes an entry pending.
fn claim(group: &[u8], [id, consumer, idle, deliveries]: PendingRow) -> Part {
    // `XNACK` leaves an entry pending without a consumer.
    Part::Command(if consumer.is_empty() && idle == b"-1" {
        KeyCommand::release(group, id, deliveries)
    } else {
        KeyCommand::claim(group, &consumer, id, deliveries, "IDLE", idle)
    })
}

fn required(info: &Value, name: &str) -> Result<Bytes> {
    word(
        field(info, name)
            .with_context(|| format!("XINFO has no `{name}`"))?
            .clone(),
    )
}

/// Returns the id after `id`, because not every server has exclusive ranges.
fn successor(id: &[u8]) -> Option<Bytes> {
    let (time, sequence) = str::from_utf8(id).ok()?.split_once('-')?;
    let id =
        (u128::from(time.parse::<u64>().ok()?) << 64) | u128::from(sequence.parse::<u64>().ok()?);
    let next = id.checked_add(1)?;
    Some(format!("{}-{}", next >> 64, next as u64).into())
}

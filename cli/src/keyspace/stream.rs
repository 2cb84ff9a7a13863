//! The steps that read a stream: its entries, its counters, and the consumers and pending entries of each group.

use anyhow::{Context as _, Result};
use tandem_proto::value::Value;

use super::part::Part;
use super::remote::Dialect;
use crate::exchange::{Bytes, Request, field, list, tuple, word, words};

pub(super) enum Step {
    /// Entries from this id on.
    Entries(Bytes),
    Counters,
    Groups,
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
}

impl Step {
    pub(super) fn request(&self, key: &[u8], count: &[u8], request: &mut Request) {
        match self {
            Self::Entries(from) => request.push(&[b"XRANGE", key, from, b"+", b"COUNT", count]),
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
                    out.add("XADD", [vec![id], words(fields)?].concat(), Vec::new());
                }
                out.steps.push(
                    next.filter(|_| is_full)
                        .map_or(Self::Counters, Self::Entries),
                );
            }
            Self::Counters => out.counters(&reply()?)?,
            Self::Groups => {
                for group in list(reply()?)? {
                    out.group(&group, dialect)?;
                }
            }
            Self::Consumers(group) => {
                for consumer in list(reply()?)? {
                    let names = vec![group.clone(), required(&consumer, "name")?];
                    out.add("XGROUP CREATECONSUMER", names, Vec::new());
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
                    let part = claim(group.clone(), row);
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
    fn add(&mut self, name: &'static str, compared: Vec<Bytes>, rest: Vec<Bytes>) {
        self.parts.push(Part::Command {
            name,
            compared,
            rest,
        });
    }

    fn counters(&mut self, info: &Value) -> Result<()> {
        if required(info, "length")? == b"0" {
            // Only a group can create a stream without giving it an id.
            self.add(
                "XGROUP CREATE",
                Vec::new(),
                vec!["g".into(), "0".into(), "MKSTREAM".into()],
            );
            self.add("XGROUP DESTROY", Vec::new(), vec!["g".into()]);
        }
        let mut rest = option(info, "entries-added", "ENTRIESADDED");
        rest.extend(option(info, "max-deleted-entry-id", "MAXDELETEDID"));
        self.add("XSETID", vec![required(info, "last-generated-id")?], rest);
        self.steps.push(Step::Groups);
        Ok(())
    }

    fn group(&mut self, info: &Value, dialect: Dialect) -> Result<()> {
        let group = required(info, "name")?;
        // Kvrocks 2.14 reports 0 entries read for a group that has read some.
        let rest = if dialect.is_kvrocks {
            Vec::new()
        } else {
            option(info, "entries-read", "ENTRIESREAD")
        };
        self.add(
            "XGROUP CREATE",
            vec![group.clone(), required(info, "last-delivered-id")?],
            rest,
        );
        self.steps.push(Step::Consumers(group.clone()));
        self.steps.push(Step::Pending {
            group,
            from: "-".into(),
        });
        Ok(())
    }
}

/// Returns the part that makes an entry pending.
fn claim(group: Bytes, [id, consumer, idle, deliveries]: PendingRow) -> Part {
    // `XNACK` leaves an entry pending without a consumer.
    if consumer.is_empty() && idle == b"-1" {
        let words = vec![
            group,
            "FAIL".into(),
            "IDS".into(),
            "1".into(),
            id,
            "RETRYCOUNT".into(),
            deliveries,
        ];
        Part::Command {
            name: "XNACK",
            compared: words,
            rest: vec!["FORCE".into()],
        }
    } else {
        let words = vec![
            group,
            consumer,
            "0".into(),
            id,
            "RETRYCOUNT".into(),
            deliveries,
        ];
        Part::Command {
            name: "XCLAIM",
            compared: words,
            rest: vec!["IDLE".into(), idle, "FORCE".into(), "JUSTID".into()],
        }
    }
}

fn required(info: &Value, name: &str) -> Result<Bytes> {
    word(
        field(info, name)
            .with_context(|| format!("XINFO has no `{name}`"))?
            .clone(),
    )
}

/// Returns an option with the value of a field, or nothing if the server does not report it.
fn option(info: &Value, name: &str, option: &str) -> Vec<Bytes> {
    required(info, name).map_or(Vec::new(), |value| vec![option.into(), value])
}

/// Returns the id after `id`, because not every server has exclusive ranges.
fn successor(id: &[u8]) -> Option<Bytes> {
    let (time, sequence) = str::from_utf8(id).ok()?.split_once('-')?;
    let id =
        (u128::from(time.parse::<u64>().ok()?) << 64) | u128::from(sequence.parse::<u64>().ok()?);
    let next = id.checked_add(1)?;
    Some(format!("{}-{}", next >> 64, next as u64).into())
}

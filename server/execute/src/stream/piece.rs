//! The parts of a stream as Redis stores them. They are written as if there were only one writer, which every
//! master can continue from.

use super::consumer::Consumer;
use super::cursor::Cursor;
use super::entry::encode;
use super::id::StreamId;
use super::layout::{GroupRef, Name};
use super::pending::Pending;
use super::producers::{Limit, Receipt, Tally};
use super::release::release;
use super::state::State;
use super::view::Stream;
use tandem_merge::{Draft, Kind};

/// A part of a stream. Entries come first, then the state, then each group with its consumers, each of which is
/// followed by its pending entries, and with its released entries. The state of idempotent producers comes last. Times
/// are Unix milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of XINFO STREAM")]
pub enum StreamPiece {
    /// An entry with alternating fields and values.
    Entry(StreamId, Vec<Vec<u8>>),
    State {
        last: StreamId,
        removed: StreamId,
        added: u64,
    },
    Group {
        name: Vec<u8>,
        last: StreamId,
        read: Option<u64>,
    },
    Consumer {
        group: Vec<u8>,
        name: Vec<u8>,
        seen_ms: u64,
        active_ms: u64,
    },
    Pending {
        group: Vec<u8>,
        consumer: Vec<u8>,
        id: StreamId,
        delivered_ms: u64,
        count: u64,
    },
    /// A pending entry without a consumer. These come in the order of their release.
    Released {
        group: Vec<u8>,
        id: StreamId,
        count: u64,
    },
    /// The limits of XCFGSET, unless both have their default.
    Limits { duration_seconds: u64, size: u64 },
    /// The entry that a message of an idempotent producer was added as.
    Receipt {
        producer: Vec<u8>,
        message: Vec<u8>,
        id: StreamId,
    },
    /// Numbers of idempotent messages, unless there were none.
    Tally { added: u64, duplicates: u64 },
}

impl StreamPiece {
    pub(crate) fn bytes(&self) -> usize {
        let texts = match self {
            Self::Entry(_, texts) => texts.iter().map(|text| text.len() + 1).sum(),
            Self::State { .. } | Self::Limits { .. } | Self::Tally { .. } => 0,
            Self::Released { group, .. } => 2 * group.len(),
            Self::Receipt {
                producer, message, ..
            } => 3 * (producer.len() + message.len() + size_of::<StreamId>()),
            Self::Group { name, .. } => name.len(),
            Self::Consumer { group, name, .. } => group.len() + name.len(),
            Self::Pending {
                group, consumer, ..
            } => 2 * (group.len() + consumer.len()),
        };
        texts + size_of::<StreamId>()
    }

    pub(crate) fn write(&self, key: &[u8], draft: &mut Draft<'_>) {
        match *self {
            Self::Entry(id, ref texts) => {
                let texts: Vec<&[u8]> = texts.iter().map(Vec::as_slice).collect();
                draft.put(key, Kind::Stream, &Name::entry(id), &encode(0, 0, &texts));
            }
            Self::State {
                last,
                removed,
                added,
            } => {
                let state = Stream::open(draft, key).map(|stream| State::read(&stream, 0));
                if let Ok(mut state) = state {
                    state.set(last, Some(added), Some(removed));
                    state.write(key, draft);
                }
            }
            Self::Group {
                ref name,
                last,
                read,
            } => {
                let cursor = Cursor {
                    last,
                    read,
                    ..Cursor::default()
                };
                let value = cursor.encode(draft.now());
                draft.put(key, Kind::Stream, &Name::group(name), &value);
            }
            Self::Consumer {
                ref group,
                ref name,
                seen_ms,
                active_ms,
            } => {
                Consumer { seen_ms, active_ms }.write(GroupRef::new(key, group), name, draft);
            }
            Self::Pending {
                ref group,
                ref consumer,
                id,
                delivered_ms,
                count,
            } => {
                let pending = Pending::delivered(consumer, delivered_ms, count);
                pending.write(GroupRef::new(key, group), id, None, draft);
            }
            Self::Released {
                ref group,
                id,
                count,
            } => release(GroupRef::new(key, group), id, count, None, draft),
            Self::Limits {
                duration_seconds,
                size,
            } => {
                Limit::Duration.write(key, duration_seconds, draft);
                Limit::Size.write(key, size, draft);
            }
            Self::Receipt {
                ref producer,
                ref message,
                id,
            } => Receipt {
                producer,
                message,
                id,
            }
            .write(key, draft),
            Self::Tally { added, duplicates } => Tally { added, duplicates }.count(key, 0, draft),
        }
    }
}

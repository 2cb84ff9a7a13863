//! Writes a stream in the RDB format. `dump/stream.rs` describes and reads it.

use super::consumer::Consumer;
use super::entry::Entry;
use super::group::Group;
use super::id::StreamId;
use super::layout::{id_in, is_entry};
use super::producers::Limit;
use super::state::State;
use super::unread::unread;
use super::view::Stream;
use crate::redis::rdb::length::{put_length, put_number, put_string};
use crate::redis::rdb::output::Output;
use crate::redis::rdb::packed::Listpack;
use std::collections::{BTreeMap, BTreeSet};
use tandem_merge::{Draft, Kind};

/// Entries in a node (`stream-node-max-entries`).
const NODE_ENTRIES: usize = 100;
/// Most bytes of the entries in a node with several. A node is one string of the file, whose size readers limit.
const NODE_BYTES_MAX: usize = 16 << 20;

/// The format of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// That of Redis 7.0.
    Basic,
    /// That of Redis 8.8, with released entries and idempotent producers.
    Extended,
}

impl Format {
    /// Returns the oldest format that holds a stream, apart from its statistics.
    pub(crate) fn of(draft: &Draft<'_>, key: &[u8], now_ms: u64) -> Self {
        Stream::of(draft, key).format(now_ms)
    }
}

impl Stream<'_> {
    /// See [`Format::of`].
    pub(super) fn format(&self, now_ms: u64) -> Format {
        let is_basic = Limit::ALL.map(|limit| self.limit(limit)) == [Limit::DEFAULT; 2]
            && self.receipt_counts(now_ms).is_empty()
            && self
                .groups()
                .all(|(name, _)| self.released_count(name) == 0);
        if is_basic {
            Format::Basic
        } else {
            Format::Extended
        }
    }
}

pub(crate) fn write(
    draft: &Draft<'_>,
    key: &[u8],
    format: Format,
    now_ms: u64,
    out: &mut impl Output,
) {
    let stream = Stream::of(draft, key);
    let lengths = node_lengths(draft, key);
    put_length(lengths.len(), out.buffer());
    let mut lengths = lengths.into_iter().peekable();
    let mut node = Vec::new();
    draft.for_each_element(key, Kind::Stream, |name, value| {
        if is_entry(name) {
            node.push((name.to_vec(), value.to_vec()));
            if lengths.next_if_eq(&node.len()).is_some() {
                put_node(&std::mem::take(&mut node), out.buffer());
                out.relieve();
            }
        }
    });
    put_state(&stream, format, out.buffer());
    if format == Format::Extended {
        put_producers(&stream, now_ms, out.buffer());
    }
}

/// Returns the number of entries in each node.
fn node_lengths(draft: &Draft<'_>, key: &[u8]) -> Vec<usize> {
    let mut lengths = Vec::new();
    let mut bytes = 0;
    draft.for_each_element(key, Kind::Stream, |name, value| {
        if !is_entry(name) {
            return;
        }
        bytes += value.len();
        match lengths.last_mut() {
            Some(length) if *length < NODE_ENTRIES && bytes <= NODE_BYTES_MAX => *length += 1,
            _ => {
                lengths.push(1);
                bytes = value.len();
            }
        }
    });
    lengths
}

/// Writes what follows the nodes, up to the last group.
fn put_state(stream: &Stream<'_>, format: Format, out: &mut Vec<u8>) {
    let state = State::shown(stream);
    put_length(stream.length(), out);
    put_id(state.last, out);
    put_id(stream.ends().unwrap_or_default().0, out);
    put_id(state.removed, out);
    put_number(state.added, out);
    put_length(stream.groups().len(), out);
    for (name, group) in stream.groups() {
        put_string(name, out);
        let (last, read) = position(stream, &state, &group);
        put_id(last, out);
        put_number(read.unwrap_or(u64::MAX), out);
        put_consumers(stream, name, format, out);
    }
}

fn put_producers(stream: &Stream<'_>, now_ms: u64, out: &mut Vec<u8>) {
    for limit in Limit::ALL {
        put_number(stream.limit(limit), out);
    }
    let producers = stream.receipts_by_producer(now_ms);
    put_length(producers.len(), out);
    for (name, mut receipts) in producers {
        // Several masters can have added the same message, or more than the limit together.
        let mut messages = BTreeSet::new();
        receipts.retain(|receipt| messages.insert(receipt.message));
        let excess = receipts
            .len()
            .saturating_sub(stream.limit(Limit::Size) as usize);
        put_string(name, out);
        put_length(receipts.len() - excess, out);
        for receipt in &receipts[excess..] {
            put_string(receipt.message, out);
            put_id(receipt.id, out);
        }
    }
    let tally = stream.tally();
    put_number(tally.added, out);
    put_number(tally.duplicates, out);
}

fn put_id(id: StreamId, out: &mut Vec<u8>) {
    put_number(id.ms, out);
    put_number(id.number, out);
}

/// Writes a node without shared field names.
fn put_node<B: AsRef<[u8]>>(entries: &[(B, B)], out: &mut Vec<u8>) {
    let base = id_in(entries[0].0.as_ref());
    let mut node = Listpack::default();
    for number in [entries.len() as u64, 0, 0, 0] {
        node.integer(number);
    }
    for (name, value) in entries {
        let (id, entry) = (id_in(name.as_ref()), Entry::read(value.as_ref()));
        let texts = entry.texts().count() as u64;
        for number in [
            0,
            id.ms.wrapping_sub(base.ms),
            id.number.wrapping_sub(base.number),
            texts / 2,
        ] {
            node.integer(number);
        }
        entry.texts().for_each(|text| node.text(text));
        node.integer(texts + 4);
    }
    put_string(&base.to_bytes(), out);
    put_string(&node.finish(), out);
}

/// Returns the last id of a group and its count of read entries. Redis stores only one id, so the position is moved back
/// before any unread entries that arrived late from other masters.
pub(super) fn position(
    stream: &Stream<'_>,
    state: &State,
    group: &Group,
) -> (StreamId, Option<u64>) {
    let cursor = group.furthest();
    match unread(stream, state, group, 1).ids[..] {
        [late] if late <= cursor.last => (late.previous().unwrap_or_default(), None),
        _ => (cursor.last, cursor.read),
    }
}

/// Writes the pending entries of a group, its consumers with their share of them, and the released ones.
fn put_consumers(stream: &Stream<'_>, group: &[u8], format: Format, out: &mut Vec<u8>) {
    let mut released = Vec::new();
    let mut consumers: BTreeMap<Vec<u8>, (Consumer, Vec<StreamId>)> = stream
        .consumers(group)
        .map(|(name, consumer)| (name.to_vec(), (consumer, Vec::new())))
        .collect();
    put_length(stream.pending_count(group), out);
    for (id, pending) in stream.pending_between(group, None, StreamId::ALL) {
        out.extend(id.to_bytes());
        out.extend(pending.delivered_ms.to_le_bytes());
        put_number(pending.count, out);
        match pending.release.filter(|_| format == Format::Extended) {
            Some(number) => released.push((number, id)),
            None => consumers.entry(pending.consumer).or_default().1.push(id),
        }
    }
    put_length(consumers.len(), out);
    for (name, (consumer, ids)) in consumers {
        put_string(&name, out);
        out.extend(consumer.seen_ms.to_le_bytes());
        if format == Format::Extended {
            // Redis stores -1 for "never".
            let active_ms = Some(consumer.active_ms).filter(|ms| *ms > 0);
            out.extend(active_ms.unwrap_or(u64::MAX).to_le_bytes());
        }
        put_length(ids.len(), out);
        out.extend(ids.into_iter().flat_map(StreamId::to_bytes));
    }
    if format == Format::Extended {
        released.sort_unstable();
        put_length(released.len(), out);
        out.extend(released.into_iter().flat_map(|(_, id)| id.to_bytes()));
    }
}

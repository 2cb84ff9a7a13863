//! The entries that a group has not read yet.
//!
//! The entries of one writer arrive in id order, with consecutive numbers. A cursor has therefore passed a prefix of
//! them, bounded by its id and by the last number that was known then. The rest are new, even if entries with greater
//! ids were read before they arrived.
//!
//! ```text
//! writer 1   ●  ●     ●  ●│  ○         ● read   ○ new   │ the cursor's id
//! writer 2     ●  ○  ○    │    ○       the second and third came after the group had read up to the cursor
//! ```

use super::cursor::Cursor;
use super::group::Group;
use super::id::StreamId;
use super::layout::{Name, Writer, id_in, number_in};
use super::state::State;
use super::view::Stream;
use std::ops::Range;
use tandem_merge::rules::{Rule, off};
use tandem_proto::Reply;

/// Most ranges that a group can have marked as unread. Each read of the group stores the rest of them.
pub(super) const RANGES_MAX: usize = 1024;

/// Entries that a group has not read, and its cursor after reading them.
#[derive(Debug)]
pub(super) struct Unread {
    pub(super) ids: Vec<StreamId>,
    pub(super) cursor: Cursor,
    /// The last late entry among them, or the smallest id.
    pub(super) late_upto: StreamId,
}

/// Returns the range, in the index of a writer, of the entries that arrived after the group had read others with
/// greater ids. Takes logarithmic time.
pub(super) fn late_indexes(stream: &Stream<'_>, group: &Group, writer: Writer) -> Range<usize> {
    let last = group.furthest().last;
    let written = Name::all_written(writer);
    let end_of = |cursor: &Cursor| {
        let seen = cursor.seen_of(writer);
        let passed = stream.prefixed_while(&written, |name, id| {
            number_in(name) <= seen && id_in(id) <= cursor.last
        });
        passed.end
    };
    let first = group.cursors().map(end_of).max().unwrap_or(0);
    let end = stream
        .prefixed_while(&written, |_, id| id_in(id) <= last)
        .end;
    first..end.max(first)
}

/// Returns the number of entries that were ever added up to and including an id, or `None` if it is unknown
/// (`streamEstimateDistanceFromFirstEverEntry` in Redis).
pub(super) fn distance(stream: &Stream<'_>, state: &State, id: StreamId) -> Option<u64> {
    if state.added == 0 {
        return Some(0);
    }
    let ends = stream.ends();
    if ends.is_none() && id <= state.last || id == state.last {
        return Some(state.added);
    }
    if id != StreamId::MIN && id < state.removed {
        return None;
    }
    let (first, _) = ends.filter(|_| id < state.last)?;
    let has_gaps = state.removed != StreamId::MIN && state.removed >= first;
    // A concurrent RENAME or COPY onto the stream can replace a writer's count, while its entries stay.
    let before = state.added.checked_sub(stream.length() as u64)?;
    match id.cmp(&first) {
        _ if has_gaps => None,
        std::cmp::Ordering::Less => Some(before),
        std::cmp::Ordering::Equal => Some(before.saturating_add(1)),
        std::cmp::Ordering::Greater => None,
    }
}

/// Whether a group at `position` can count the entries that it reads: none after it was trimmed or deleted.
fn is_countable(first: StreamId, state: &State, position: StreamId) -> bool {
    position >= first && position > state.removed
}

/// Finds up to `count` entries that a group has not read, starting with those that arrived late.
pub(super) fn unread(stream: &Stream<'_>, state: &State, group: &Group, count: usize) -> Unread {
    let furthest = group.furthest();
    // One more than can be delivered, to find the first entry that stays unread.
    let first_late = |writer| -> Vec<(StreamId, u64)> {
        let late = stream.range(late_indexes(stream, group, writer));
        let late = late.take(count.saturating_add(1));
        late.map(|(name, id)| (id_in(id), number_in(name)))
            .collect()
    };
    let late: Vec<_> = state
        .masters()
        .filter(|_| !off(Rule::LateEntries))
        .map(|(writer, _)| (writer, first_late(writer)))
        .collect();
    let all_late = late.iter().flat_map(|(_, late)| late);
    let mut ids: Vec<StreamId> = all_late.map(|(id, _)| *id).collect();
    for gap in &group.gaps {
        ids.extend(group.unread_in(gap, stream, StreamId::MIN, count));
    }
    ids.sort_unstable();
    ids.dedup();
    ids.truncate(count);
    // The cursor must stop before the late entries that remain unread.
    let late_upto = ids.last().copied().unwrap_or_default();
    let seen = state.masters().map(|(writer, known)| {
        let of_writer = late.iter().find(|(one, _)| *one == writer);
        let mut left = of_writer.into_iter().flat_map(|(_, late)| late);
        let left = left.find(|(id, _)| *id > late_upto);
        let seen = left.map_or(known, |(_, number)| number.saturating_sub(1));
        (writer, seen)
    });
    let mut cursor = Cursor {
        seen: seen.collect(),
        marks: None,
        ..*furthest
    };
    cursor.read = cursor
        .read
        .map(|read| read.saturating_add(ids.len() as u64));
    let next = furthest.last.next().filter(|_| ids.len() < count);
    if let Some(next) = next {
        let new = stream.between(&Name::entries(), next, StreamId::MAX);
        let first = stream.ends().unwrap_or_default().0;
        for (name, _) in stream.range(new).take(count - ids.len()) {
            let id = id_in(name);
            cursor.read = match cursor.read {
                Some(read) if is_countable(first, state, cursor.last) => {
                    Some(read.saturating_add(1))
                }
                read if state.added == 0 => read,
                _ => distance(stream, state, id),
            };
            cursor.last = id;
            ids.push(id);
        }
    }
    Unread {
        ids,
        cursor,
        late_upto,
    }
}

/// Returns all unread entries below the position of a group, in order.
fn late_ids(stream: &Stream<'_>, state: &State, group: &Group) -> Vec<StreamId> {
    let mut ids = Vec::new();
    for (writer, _) in state.masters() {
        let late = stream.range(late_indexes(stream, group, writer));
        ids.extend(late.map(|(_, id)| id_in(id)));
    }
    for gap in &group.gaps {
        ids.extend(group.unread_in(gap, stream, StreamId::MIN, usize::MAX));
    }
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// Replies to `XPENDING key group UNREAD` with the greatest id that the group has read, followed by the first and last
/// id of each range of unread entries below it. The reply is empty without such entries, and null with too many ranges.
pub(super) fn answer_ranges(stream: &Stream<'_>, name: &[u8], reply: &mut Reply<'_>) {
    let Some(group) = stream.group(name) else {
        return reply.array(0);
    };
    let ids = late_ids(stream, &State::read(stream, 0), &group);
    let are_adjacent =
        |one: &StreamId, next: &StreamId| stream.between(&Name::entries(), *one, *next).len() <= 2;
    let ranges: Vec<_> = ids.chunk_by(are_adjacent).take(RANGES_MAX + 1).collect();
    if ranges.is_empty() {
        return reply.array(0);
    }
    if ranges.len() > RANGES_MAX {
        return reply.null_array();
    }
    reply.array(1 + 2 * ranges.len());
    group.furthest().last.answer(reply);
    for range in ranges {
        range[0].answer(reply);
        range[range.len() - 1].answer(reply);
    }
}

/// Returns the number of entries that a group has not read, or `None` if it is unknown (`streamReplyWithCGLag` in
/// Redis).
pub(super) fn lag(stream: &Stream<'_>, state: &State, group: &Group) -> Option<u64> {
    if state.masters().next().is_some() || !group.runs.is_plain() || !group.gaps.is_empty() {
        let next = group.furthest().last.next();
        let new = next.map(|next| stream.between(&Name::entries(), next, StreamId::MAX).len());
        let late: usize = if group.gaps.is_empty() {
            state
                .masters()
                .map(|(writer, _)| late_indexes(stream, group, writer).len())
                .sum()
        } else {
            late_ids(stream, state, group).len()
        };
        return Some((new.unwrap_or(0) + late) as u64);
    }
    let Some((first, _)) = stream.ends().filter(|_| state.added > 0) else {
        return Some(0);
    };
    let cursor = group.furthest();
    if cursor.last < first && state.removed < first {
        return Some(stream.length() as u64);
    }
    let read = cursor
        .read
        .filter(|_| is_countable(first, state, cursor.last));
    let read = read.or_else(|| distance(stream, state, cursor.last))?;
    Some(state.added.wrapping_sub(read))
}

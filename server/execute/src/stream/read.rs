//! XREAD and XREADGROUP. They reply at once, with null if there are no entries. The server implements blocking.

use super::consumer::{record_activity, record_attempt};
use super::entry::Entry;
use super::id::StreamId;
use super::layout::{GroupRef, Name, id_in};
use super::pending::{Delivery, Pending};
use super::refuse;
use super::request::ReadRequest;
use super::state::State;
use super::unread::unread;
use super::view::Stream;
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;
use tandem_merge::Draft;
use tandem_proto::Reply;
use tandem_proto::reply::Protocol;

/// The concatenated replies for the individual streams.
struct StreamReplies {
    protocol: Protocol,
    count: usize,
    bytes: Vec<u8>,
}

impl StreamReplies {
    fn new(reply: &Reply<'_>) -> Self {
        Self {
            protocol: reply.protocol(),
            count: 0,
            bytes: Vec::new(),
        }
    }

    /// Begins the reply of a stream.
    fn begin(&mut self, key: &[u8]) -> Reply<'_> {
        self.count += 1;
        let mut reply = Reply::new(&mut self.bytes, self.protocol);
        if self.protocol == Protocol::Resp2 {
            reply.array(2);
        }
        reply.bulk(key);
        reply
    }

    fn write(&self, reply: &mut Reply<'_>) {
        match (self.count, self.protocol) {
            (0, _) => reply.null_array(),
            (count, Protocol::Resp2) => reply.array(count),
            (count, Protocol::Resp3) => reply.map(count),
        }
        reply.raw(&self.bytes);
    }
}

/// `XREAD [COUNT count] [BLOCK milliseconds] STREAMS key... id...`
pub(super) fn xread(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let request = ReadRequest::parse(args, false)?;
    let mut wanted = Vec::new();
    for (key, id) in request.keys.iter().zip(request.ids) {
        let stream = Stream::open(draft, key)?;
        let last = match *id {
            b"$" => State::read(&stream, 0).last,
            // The last entry, if there is one.
            b"+" => {
                let before = stream.ends().and_then(|(_, last)| last.previous());
                before.unwrap_or(StreamId::MAX)
            }
            b">" => {
                return Err(Refusal::Message(
                    "The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> \
                     option.",
                ));
            }
            id => StreamId::parse(id, 0)?,
        };
        wanted.push((*key, stream, last));
    }
    let mut found = StreamReplies::new(reply);
    for (key, stream, last) in &wanted {
        let Some(next) = last.next() else { continue };
        let indexes = stream.between(&Name::entries(), next, StreamId::MAX);
        if indexes.is_empty() {
            continue;
        }
        let entries = stream.range(indexes).take(request.count);
        let mut reply = found.begin(key);
        reply.array(entries.len());
        entries.for_each(|(name, value)| Entry::read(value).answer(id_in(name), &mut reply));
    }
    found.write(reply);
    Ok(())
}

/// `XREADGROUP GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK]
/// STREAMS key... id...`
pub(super) fn xreadgroup(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let request = ReadRequest::parse(args, true)?;
    let Some((group, consumer)) = request.group else {
        return Err(Refusal::Syntax);
    };
    // `None` stands for `>`, the undelivered entries.
    let mut wanted = Vec::new();
    for (key, id) in request.keys.iter().zip(request.ids) {
        let group = GroupRef::new(key, group);
        if !Stream::open(draft, key)?.has_group(group.name) {
            refuse::no_group(group, " in XREADGROUP with GROUP option", reply);
            return Ok(());
        }
        wanted.push(match *id {
            b"$" => {
                return Err(Refusal::Message(
                    "The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this \
                     consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just \
                     return an empty result set.",
                ));
            }
            b"+" => {
                return Err(Refusal::Message(
                    "The + ID is meaningless in the context of XREADGROUP: you want to read the history of this \
                     consumer by specifying a proper ID, or use the > ID to get new messages. The + ID would just \
                     return an empty result set.",
                ));
            }
            b">" => None,
            id => Some(StreamId::parse(id, 0)?),
        });
    }
    let mut found = StreamReplies::new(reply);
    for (key, last) in request.keys.iter().zip(wanted) {
        let reader = GroupReader {
            group: GroupRef::new(key, group),
            consumer,
            count: request.count,
            claim_idle_ms: request.claim_idle_ms,
            needs_no_ack: request.needs_no_ack,
        };
        record_attempt(reader.group, consumer, env.wall_ms, draft);
        match last {
            None => reader.read_new(draft, env, &mut found)?,
            Some(last) => reader.read_again(last, draft, env, &mut found)?,
        }
    }
    found.write(reply);
    Ok(())
}

/// Returns the time until XREADGROUP can claim one of the entries that are pending now.
pub(crate) fn time_to_claim(args: &[&[u8]], draft: &Draft<'_>, wall_ms: u64) -> Option<Duration> {
    let request = ReadRequest::parse(args, true).ok()?;
    let (idle_ms, (group, _)) = (request.claim_idle_ms?, request.group?);
    let oldest = request.keys.iter().filter_map(|key| {
        let stream = Stream::open(draft, key).ok()?;
        Some(
            oldest_first(&stream, stream.deliveries(group))
                .next()?
                .time_ms,
        )
    });
    let due_ms = oldest.min()?.saturating_add(idle_ms);
    Some(Duration::from_millis(due_ms.saturating_sub(wall_ms)))
}

/// Orders deliveries, and leaves out those whose entry was deleted.
fn oldest_first(
    stream: &Stream<'_>,
    deliveries: impl Iterator<Item = Delivery>,
) -> impl Iterator<Item = Delivery> {
    let mut heap: BinaryHeap<_> = deliveries.map(Reverse).collect();
    std::iter::from_fn(move || heap.pop().map(|Reverse(delivery)| delivery))
        .filter(|delivery| stream.entry(delivery.id).is_some())
}

/// A consumer that reads a stream.
struct GroupReader<'a> {
    group: GroupRef<'a>,
    consumer: &'a [u8],
    count: usize,
    claim_idle_ms: Option<u64>,
    needs_no_ack: bool,
}

impl GroupReader<'_> {
    /// Returns the pending entries that CLAIM takes, starting with released ones and then the oldest.
    fn claimable(&self, stream: &Stream<'_>, wall_ms: u64) -> Vec<(StreamId, Pending)> {
        let Some(idle_ms) = self.claim_idle_ms else {
            return Vec::new();
        };
        let name = self.group.name;
        let idle = stream
            .deliveries(name)
            .filter(|delivery| wall_ms.saturating_sub(delivery.time_ms) >= idle_ms);
        oldest_first(stream, idle)
            .filter_map(|Delivery { id, .. }| Some((id, stream.pending(name, id)?)))
            .take(self.count)
            .collect()
    }

    /// Makes pending entries the consumer's, and counts their delivery.
    fn redeliver(&self, entries: Vec<(StreamId, Pending)>, draft: &mut Draft<'_>, env: &Env<'_>) {
        for (id, before) in entries {
            let pending = Pending::delivered(self.consumer, env.wall_ms, before.count + 1);
            pending.write(self.group, id, Some(&before), draft);
        }
    }

    /// Delivers the entries that CLAIM takes, and then those that the group has not read yet.
    fn read_new(&self, draft: &mut Draft<'_>, env: &Env<'_>, found: &mut StreamReplies) -> Done {
        let GroupRef { key, name } = self.group;
        let (group, claimed, new, before, consumer) = {
            let stream = Stream::open(draft, key)?;
            let Some(group) = stream.group(name) else {
                return Ok(());
            };
            let state = State::read(&stream, env.stream_writer());
            let claimed = self.claimable(&stream, env.wall_ms);
            let new = unread(&stream, &state, &group, self.count - claimed.len());
            if claimed.is_empty() && new.ids.is_empty() {
                return Ok(());
            }
            let old = claimed
                .iter()
                .map(|(id, pending)| (*id, pending.idle_ms(env.wall_ms), pending.count));
            let rows: Vec<_> = old
                .chain(new.ids.iter().map(|id| (*id, 0, 0)))
                .filter_map(|(id, idle_ms, count)| Some((id, stream.entry(id)?, idle_ms, count)))
                .collect();
            let mut reply = found.begin(key);
            reply.array(rows.len());
            for (id, entry, idle_ms, count) in rows {
                if self.claim_idle_ms.is_some() {
                    reply.array(4);
                    entry.answer_items(id, &mut reply);
                    reply.integer(idle_ms as i64);
                    reply.integer(count as i64);
                } else {
                    entry.answer(id, &mut reply);
                }
            }
            // XGROUP SETID can give the group entries that are already pending.
            let before: Vec<_> = new.ids.iter().map(|id| stream.pending(name, *id)).collect();
            (
                group,
                claimed,
                new,
                before,
                stream.consumer(name, self.consumer),
            )
        };
        record_activity(
            self.group,
            self.consumer,
            consumer,
            env.wall_ms,
            !self.needs_no_ack || !claimed.is_empty(),
            draft,
        );
        self.redeliver(claimed, draft, env);
        if !new.ids.is_empty() {
            group.advance(self.group, new.cursor, new.late_upto, env, draft);
        }
        if !self.needs_no_ack {
            for (id, before) in new.ids.iter().zip(before) {
                let pending = Pending::delivered(self.consumer, env.wall_ms, 1);
                pending.write(self.group, *id, before.as_ref(), draft);
            }
        }
        Ok(())
    }

    /// Delivers the consumer's pending entries after an id again.
    fn read_again(
        &self,
        last: StreamId,
        draft: &mut Draft<'_>,
        env: &Env<'_>,
        found: &mut StreamReplies,
    ) -> Done {
        let GroupRef { key, name } = self.group;
        let (delivered, consumer) = {
            let stream = Stream::open(draft, key)?;
            let range = last.next().map(|next| next..=StreamId::MAX);
            let pending =
                range.map(|range| stream.pending_between(name, Some(self.consumer), range));
            let pending: Vec<_> = pending.into_iter().flatten().take(self.count).collect();
            let mut reply = found.begin(key);
            reply.array(pending.len());
            let mut delivered = Vec::new();
            for (id, pending) in pending {
                if let Some(entry) = stream.entry(id) {
                    entry.answer(id, &mut reply);
                    delivered.push((id, pending));
                } else {
                    reply.array(2);
                    id.answer(&mut reply);
                    reply.null_array();
                }
            }
            (delivered, stream.consumer(name, self.consumer))
        };
        record_activity(
            self.group,
            self.consumer,
            consumer,
            env.wall_ms,
            false,
            draft,
        );
        self.redeliver(delivered, draft, env);
        Ok(())
    }
}

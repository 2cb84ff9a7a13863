//! Pending entries: delivered to a consumer, but not yet acknowledged.

use super::id::StreamId;
use super::layout::{FieldReader, FieldWriter, GroupRef, Name, id_in};
use super::refuse;
use super::unread::answer_ranges;
use super::view::{Stream, remove_all};
use crate::argument::{integer, is};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use tandem_merge::{Draft, Kind};
use tandem_proto::Reply;

/// Number of entries that take about as long to read as a range takes to count.
const ENTRIES_PER_COUNT: usize = 16;

/// Largest number of deliveries, which further ones leave unchanged.
pub(super) const DELIVERIES_MAX: u64 = i64::MAX as u64;

/// A pending entry. A released one has an empty consumer and the time 0, so that builds without XNACK can claim it too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pending {
    /// The consumer that owns the entry.
    pub(super) consumer: Vec<u8>,
    /// Time of the last delivery in Unix milliseconds.
    pub(super) delivered_ms: u64,
    /// Number of deliveries.
    pub(super) count: u64,
    /// Position among the entries that XNACK has released, or `None` if a consumer owns the entry.
    pub(super) release: Option<u64>,
}

/// The last delivery of a pending entry, in the order in which CLAIM takes entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Delivery {
    pub(super) time_ms: u64,
    /// As in [`Pending`], and the greatest number for an entry with a consumer.
    release: u64,
    pub(super) id: StreamId,
}

impl Pending {
    /// Returns an entry that a consumer owns.
    pub(super) fn delivered(consumer: &[u8], delivered_ms: u64, count: u64) -> Self {
        Self {
            consumer: consumer.to_vec(),
            delivered_ms,
            count: count.min(DELIVERIES_MAX),
            release: None,
        }
    }

    fn read(value: &[u8]) -> Self {
        let mut fields = FieldReader::of(value);
        Self {
            consumer: fields.text().to_vec(),
            delivered_ms: fields.number(),
            count: fields.number(),
            release: (!fields.is_empty()).then(|| fields.number()),
        }
    }

    /// Returns the milliseconds since the last delivery.
    pub(super) fn idle_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.delivered_ms)
    }

    /// Whether the entry is released, or has been idle for at least `idle_ms`.
    pub(super) fn is_idle(&self, idle_ms: u64, now_ms: u64) -> bool {
        self.release.is_some() || self.idle_ms(now_ms) >= idle_ms
    }

    /// Stores the pending entry, replacing `before`.
    pub(super) fn write(
        &self,
        group: GroupRef<'_>,
        id: StreamId,
        before: Option<&Self>,
        draft: &mut Draft<'_>,
    ) {
        if let Some(before) = before {
            before.remove_by_consumer(group, id, draft);
        }
        let value = FieldWriter::default().text(&self.consumer);
        let value = value.number(self.delivered_ms).number(self.count);
        let value = self.release.into_iter().fold(value, FieldWriter::number);
        let name = Name::pending(group.name, id);
        draft.put(group.key, Kind::Stream, &name, &value.0);
        // Written even if the consumer is unchanged, because both elements must survive a concurrent XACK.
        let name = Name::pending_of(group.name, &self.consumer, id);
        draft.put(group.key, Kind::Stream, &name, &[]);
    }

    /// Removes the pending entry and its index elements.
    pub(super) fn remove(&self, group: GroupRef<'_>, id: StreamId, draft: &mut Draft<'_>) {
        draft.remove(group.key, Kind::Stream, &Name::pending(group.name, id));
        self.remove_by_consumer(group, id, draft);
    }

    /// Removes the entry from the index of its consumer, and of any consumers to which other masters delivered it
    /// concurrently.
    fn remove_by_consumer(&self, group: GroupRef<'_>, id: StreamId, draft: &mut Draft<'_>) {
        let name = Name::pending(group.name, id);
        let stored = draft.stored_values(group.key, Kind::Stream, &name);
        let others = stored
            .map(|value| FieldReader::of(value).text())
            .filter(|other| *other != self.consumer);
        let consumers = others.chain([self.consumer.as_slice()]);
        let names: Vec<Name> = consumers
            .map(|consumer| Name::pending_of(group.name, consumer, id))
            .collect();
        remove_all(group.key, &names, draft);
    }
}

impl Stream<'_> {
    /// Finds a pending entry.
    pub(super) fn pending(&self, group: &[u8], id: StreamId) -> Option<Pending> {
        self.value(&Name::pending(group, id)).map(Pending::read)
    }

    /// Returns the pending entries of a group, or of one consumer, in an inclusive range of ids.
    pub(super) fn pending_between(
        &self,
        group: &[u8],
        consumer: Option<&[u8]>,
        ids: RangeInclusive<StreamId>,
    ) -> impl Iterator<Item = (StreamId, Pending)> {
        let start = match consumer {
            None => Name::all_pending(group),
            Some(consumer) => Name::all_pending_of(group, consumer),
        };
        let (first, last) = ids.into_inner();
        let elements = self.range(self.between(&start, first, last));
        elements.filter_map(move |(name, _)| {
            let id = id_in(name);
            let pending = self.pending(group, id)?;
            // Two masters can deliver an entry to different consumers. The later delivery wins.
            let is_theirs = consumer
                .is_none_or(|consumer| consumer == pending.consumer && pending.release.is_none());
            is_theirs.then_some((id, pending))
        })
    }

    /// Returns the last delivery of each pending entry of a group.
    pub(super) fn deliveries(&self, group: &[u8]) -> impl Iterator<Item = Delivery> {
        let all = self.range(self.prefixed(&Name::all_pending(group)));
        all.map(|(name, value)| {
            let mut fields = FieldReader::of(value);
            fields.text();
            let (time_ms, _count) = (fields.number(), fields.number());
            Delivery {
                time_ms,
                release: if fields.is_empty() {
                    u64::MAX
                } else {
                    fields.number()
                },
                id: id_in(name),
            }
        })
    }

    /// Returns the number of pending entries of each consumer that has any.
    ///
    /// An entry that two masters gave to two consumers is in the index of both, and belongs to one. Ranges of ids
    /// are halved until they contain no such entry and can be counted, or are short enough to be read.
    pub(super) fn pending_counts(&self, group: &[u8]) -> BTreeMap<&[u8], usize> {
        let consumers = self.indexed_consumers(group);
        let mut counts = BTreeMap::new();
        let mut ranges = vec![self.prefixed(&Name::all_pending(group))];
        while let Some(indexes) = ranges.pop() {
            if indexes.len() <= consumers.len() * ENTRIES_PER_COUNT {
                for (_, value) in self.range(indexes) {
                    *counts.entry(FieldReader::of(value).text()).or_default() += 1;
                }
                continue;
            }
            let [first, last] = [indexes.start, indexes.end - 1].map(|index| {
                self.0
                    .at(index)
                    .map_or(StreamId::MIN, |(name, _)| id_in(name))
            });
            let share =
                |consumer| self.between(&Name::all_pending_of(group, consumer), first, last);
            let shares: Vec<usize> = consumers.iter().map(|one| share(one).len()).collect();
            if shares.iter().sum::<usize>() == indexes.len() {
                for (consumer, share) in consumers.iter().zip(shares) {
                    *counts.entry(*consumer).or_default() += share;
                }
            } else if indexes.len() > 1 {
                let middle = indexes.start.midpoint(indexes.end);
                ranges.extend([indexes.start..middle, middle..indexes.end]);
            }
        }
        // Released entries are indexed under the empty name, which a consumer can have too.
        if let Some(count) = counts.get_mut(&b""[..]) {
            let theirs = |_| self.pending_between(group, Some(b""), StreamId::ALL);
            let theirs = self.consumer(group, b"").map(theirs);
            *count = theirs.map_or(0, Iterator::count);
        }
        counts.retain(|_, count| *count > 0);
        counts
    }

    /// Returns the consumers in the index of pending entries. Another master may have deleted some of them.
    fn indexed_consumers(&self, group: &[u8]) -> Vec<&[u8]> {
        let start = Name::pending_by_consumer(group);
        let (mut indexes, mut consumers) = (self.prefixed(&start), Vec::new());
        while let Some((name, _)) = self.range(indexes.clone()).next() {
            let consumer = start.consumer_in(name);
            consumers.push(consumer);
            self.skip_prefixed(&mut indexes, &Name::all_pending_of(group, consumer));
        }
        consumers
    }

    /// Returns the number of pending entries of a group that have no consumer.
    pub(super) fn released_count(&self, group: &[u8]) -> usize {
        let owned: usize = self.pending_counts(group).values().sum();
        self.pending_count(group).saturating_sub(owned)
    }

    /// Returns the number of pending entries of a group.
    pub(super) fn pending_count(&self, group: &[u8]) -> usize {
        self.prefixed(&Name::all_pending(group)).len()
    }
}

/// Removes a pending entry from a group. Returns whether it was pending.
pub(super) fn acknowledge(
    group: GroupRef<'_>,
    id: StreamId,
    draft: &mut Draft<'_>,
) -> Result<bool, Refusal> {
    let found = Stream::open(draft, group.key)?.pending(group.name, id);
    if let Some(pending) = &found {
        pending.remove(group, id, draft);
    }
    Ok(found.is_some())
}

/// `XACK key group id...`
pub(super) fn xack(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let group = GroupRef::new(args[1], args[2]);
    if !Stream::open(draft, group.key)?.has_group(group.name) {
        reply.integer(0);
        return Ok(());
    }
    let mut count = 0;
    for id in StreamId::parse_all(&args[3..])? {
        count += i64::from(acknowledge(group, id, draft)?);
    }
    reply.integer(count);
    Ok(())
}

/// `XPENDING key group [[IDLE min-idle-time] start end count [consumer]]`
pub(super) fn xpending(
    args: &[&[u8]],
    draft: &Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let group = GroupRef::new(args[1], args[2]);
    let request = match &args[3..] {
        [] => None,
        [word] if is(word, "unread") => {
            answer_ranges(&Stream::open(draft, group.key)?, group.name, reply);
            return Ok(());
        }
        rest => Some(PendingRequest::parse(rest)?),
    };
    let stream = Stream::open(draft, group.key)?;
    if !stream.has_group(group.name) {
        refuse::no_group(group, "", reply);
        return Ok(());
    }
    let Some(request) = request else {
        summarize(&stream, group.name, reply);
        return Ok(());
    };
    let found = stream.pending_between(group.name, request.consumer, request.range);
    let is_idle = |(_, pending): &(_, Pending)| pending.is_idle(request.idle_ms, env.wall_ms);
    let found: Vec<_> = found.filter(is_idle).take(request.count).collect();
    reply.array(found.len());
    for (id, pending) in found {
        reply.array(4);
        id.answer(reply);
        reply.bulk(&pending.consumer);
        reply.integer(match pending.release {
            Some(_) => -1,
            None => pending.idle_ms(env.wall_ms) as i64,
        });
        reply.integer(pending.count as i64);
    }
    Ok(())
}

/// `[IDLE min-idle-time] start end count [consumer]`
struct PendingRequest<'a> {
    idle_ms: u64,
    range: RangeInclusive<StreamId>,
    count: usize,
    consumer: Option<&'a [u8]>,
}

impl<'a> PendingRequest<'a> {
    fn parse(rest: &[&'a [u8]]) -> Result<Self, Refusal> {
        let (idle_ms, rest) = match rest {
            _ if !(3..=6).contains(&rest.len()) => return Err(Refusal::Syntax),
            [word, idle, rest @ ..] if is(word, "idle") => (integer(idle)?, rest),
            rest => (0, rest),
        };
        // Redis ignores further arguments.
        let [start, end, count, rest @ ..] = rest else {
            return Err(Refusal::Syntax);
        };
        let consumer = rest.first().copied();
        let count = usize::try_from(integer(count)?).unwrap_or(0);
        let range = StreamId::parse_start(start)?..=StreamId::parse_end(end)?;
        Ok(Self {
            idle_ms: idle_ms.max(0) as u64,
            range,
            count,
            consumer,
        })
    }
}

/// Writes the number of pending entries, their smallest and greatest id, and the number for each consumer.
fn summarize(stream: &Stream<'_>, group: &[u8], reply: &mut Reply<'_>) {
    let mut all = stream.range(stream.prefixed(&Name::all_pending(group)));
    reply.array(4);
    reply.integer(all.len() as i64);
    let Some((first, _)) = all.next() else {
        reply.null();
        reply.null();
        reply.null_array();
        return;
    };
    id_in(first).answer(reply);
    id_in(all.next_back().map_or(first, |(last, _)| last)).answer(reply);
    let counts = stream.pending_counts(group);
    reply.array(counts.len());
    for (name, count) in counts {
        reply.array(2);
        reply.bulk(name);
        reply.bulk_integer(count as i64);
    }
}

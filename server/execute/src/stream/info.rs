//! XINFO.

use super::dump::{Format, position};
use super::entry::Entry;
use super::group::Group;
use super::id::StreamId;
use super::layout::{GroupRef, Name, id_in};
use super::producers::{Limit, Tally};
use super::refuse;
use super::state::State;
use super::unread::lag;
use super::view::Stream;
use crate::argument::{integer, is, or_unlimited};
use crate::env::Env;
use crate::refusal::Done;
use tandem_merge::Draft;
use tandem_proto::{CommandId, Reply, command};

/// Default `COUNT` of `XINFO STREAM key FULL`.
const COUNT_DEFAULT: i64 = 10;

fn number(name: &str, value: usize, reply: &mut Reply<'_>) {
    reply.bulk(name.as_bytes());
    reply.integer(value as i64);
}

fn maybe_number(name: &str, value: Option<u64>, reply: &mut Reply<'_>) {
    reply.bulk(name.as_bytes());
    match value {
        Some(value) => reply.integer(value as i64),
        None => reply.null(),
    }
}

fn id(name: &str, id: StreamId, reply: &mut Reply<'_>) {
    reply.bulk(name.as_bytes());
    id.answer(reply);
}

fn text(name: &str, value: &[u8], reply: &mut Reply<'_>) {
    reply.bulk(name.as_bytes());
    reply.bulk(value);
}

/// `XINFO (STREAM key [FULL [COUNT count]] | GROUPS key | CONSUMERS key group | HELP)`
pub(super) fn xinfo(
    args: &[&[u8]],
    draft: &Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let &[_, name, key, ref rest @ ..] = args else {
        command::write_help(CommandId::XInfo.spec(), reply);
        return Ok(());
    };
    let stream = Stream::open_existing(draft, key)?;
    let state = State::shown(&stream);
    match rest {
        [group] if is(name, "consumers") => {
            if !stream.has_group(group) {
                refuse::no_group_at(GroupRef::new(key, group), reply);
                return Ok(());
            }
            consumers(&stream, group, env, reply);
        }
        [] if is(name, "groups") => groups(&stream, &state, reply),
        [] => overview(&stream, &state, env, reply),
        [full] if is(full, "full") => details(&stream, &state, env, COUNT_DEFAULT as usize, reply),
        [full, word, count] if is(full, "full") && is(word, "count") => {
            let count = integer(count)?;
            let count = if count < 0 { COUNT_DEFAULT } else { count };
            details(&stream, &state, env, or_unlimited(count as usize), reply);
        }
        _ => refuse::options(args, reply),
    }
    Ok(())
}

fn consumers(stream: &Stream<'_>, group: &[u8], env: &Env<'_>, reply: &mut Reply<'_>) {
    let (consumers, counts) = (stream.consumers(group), stream.pending_counts(group));
    reply.array(consumers.len());
    for (name, consumer) in consumers {
        let idle = env.wall_ms.saturating_sub(consumer.seen_ms);
        let inactive = env.wall_ms.saturating_sub(consumer.active_ms) as i64;
        reply.map(4);
        text("name", name, reply);
        number("pending", *counts.get(name).unwrap_or(&0), reply);
        number("idle", idle as usize, reply);
        reply.bulk(b"inactive");
        reply.integer(if consumer.active_ms == 0 {
            -1
        } else {
            inactive
        });
    }
}

fn groups(stream: &Stream<'_>, state: &State, reply: &mut Reply<'_>) {
    let groups = stream.groups();
    reply.array(groups.len());
    for (name, group) in groups {
        reply.map(6);
        text("name", name, reply);
        number("consumers", stream.consumers(name).len(), reply);
        number("pending", stream.pending_count(name), reply);
        progress(stream, state, &group, reply);
    }
}

/// Tools that copy or trim a stream take every entry up to `last-delivered-id` for delivered, so that id stays before
/// the late entries that the group has yet to read.
fn progress(stream: &Stream<'_>, state: &State, group: &Group, reply: &mut Reply<'_>) {
    let (last, read) = position(stream, state, group);
    id("last-delivered-id", last, reply);
    maybe_number("entries-read", read, reply);
    maybe_number("lag", lag(stream, state, group), reply);
}

/// Whether XINFO STREAM has the fields for idempotent producers and XNACK. By default it has them only for a stream
/// that has used one of these, because older clients refuse fields that they do not know.
fn is_extended(stream: &Stream<'_>, env: &Env<'_>) -> bool {
    env.style.has_extended_replies
        || stream.format(env.wall_ms) == Format::Extended
        || stream.tally() != Tally::default()
}

/// Starts either form of XINFO STREAM with the fields that both have. `more` is the number of the others.
fn summary(stream: &Stream<'_>, state: &State, env: &Env<'_>, more: usize, reply: &mut Reply<'_>) {
    let is_extended = is_extended(stream, env);
    reply.map(more + if is_extended { 13 } else { 7 });
    let length = stream.length();
    number("length", length, reply);
    // Entries are not kept in a radix tree; Redis would have about this many nodes.
    let nodes = length.div_ceil(100);
    number("radix-tree-keys", nodes, reply);
    number("radix-tree-nodes", nodes + 1, reply);
    id("last-generated-id", state.last, reply);
    id("max-deleted-entry-id", state.removed, reply);
    number("entries-added", state.added as usize, reply);
    let first = stream.ends().map_or(StreamId::MIN, |(first, _)| first);
    id("recorded-first-entry-id", first, reply);
    if !is_extended {
        return;
    }
    number(
        "idmp-duration",
        stream.limit(Limit::Duration) as usize,
        reply,
    );
    number("idmp-maxsize", stream.limit(Limit::Size) as usize, reply);
    let (counts, tally) = (stream.receipt_counts(env.wall_ms), stream.tally());
    number("pids-tracked", counts.len(), reply);
    number("iids-tracked", counts.iter().sum(), reply);
    number("iids-added", tally.added as usize, reply);
    number("iids-duplicates", tally.duplicates as usize, reply);
}

fn overview(stream: &Stream<'_>, state: &State, env: &Env<'_>, reply: &mut Reply<'_>) {
    summary(stream, state, env, 3, reply);
    number("groups", stream.groups().len(), reply);
    let ends = stream.ends();
    for (name, end) in [
        ("first-entry", ends.map(|(first, _)| first)),
        ("last-entry", ends.map(|(_, last)| last)),
    ] {
        reply.bulk(name.as_bytes());
        match end.and_then(|id| Some((id, stream.entry(id)?))) {
            Some((id, entry)) => entry.answer(id, reply),
            None => reply.null(),
        }
    }
}

fn details(stream: &Stream<'_>, state: &State, env: &Env<'_>, count: usize, reply: &mut Reply<'_>) {
    summary(stream, state, env, 2, reply);
    reply.bulk(b"entries");
    let entries = stream.range(stream.prefixed(&Name::entries())).take(count);
    reply.array(entries.len());
    entries.for_each(|(name, value)| Entry::read(value).answer(id_in(name), reply));
    reply.bulk(b"groups");
    let groups = stream.groups();
    reply.array(groups.len());
    let is_extended = is_extended(stream, env);
    for (name, group) in groups {
        reply.map(7 + usize::from(is_extended));
        text("name", name, reply);
        progress(stream, state, &group, reply);
        number("pel-count", stream.pending_count(name), reply);
        if is_extended {
            number("nacked-count", stream.released_count(name), reply);
        }
        pending(stream, name, None, count, reply);
        let (consumers, counts) = (stream.consumers(name), stream.pending_counts(name));
        reply.bulk(b"consumers");
        reply.array(consumers.len());
        for (consumer, times) in consumers {
            reply.map(5);
            text("name", consumer, reply);
            number("seen-time", times.seen_ms as usize, reply);
            reply.bulk(b"active-time");
            reply.integer(if times.active_ms == 0 {
                -1
            } else {
                times.active_ms as i64
            });
            number("pel-count", *counts.get(consumer).unwrap_or(&0), reply);
            pending(stream, name, Some(consumer), count, reply);
        }
    }
}

/// The pending entries of a group with their consumers, or those of one consumer.
fn pending(
    stream: &Stream<'_>,
    group: &[u8],
    consumer: Option<&[u8]>,
    count: usize,
    reply: &mut Reply<'_>,
) {
    let found: Vec<_> = stream
        .pending_between(group, consumer, StreamId::ALL)
        .take(count)
        .collect();
    reply.bulk(b"pending");
    reply.array(found.len());
    for (id, pending) in found {
        reply.array(if consumer.is_none() { 4 } else { 3 });
        id.answer(reply);
        if consumer.is_none() {
            reply.bulk(&pending.consumer);
        }
        reply.integer(pending.delivered_ms as i64);
        reply.integer(pending.count as i64);
    }
}

//! XRANGE, XREVRANGE, XLEN and XDEL.

use super::entry::Entry;
use super::id::StreamId;
use super::layout::{Name, id_in};
use super::state::State;
use super::trim::{names_at, remove_all};
use super::view::Stream;
use crate::argument::{integer, is};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use std::collections::BTreeSet;
use tandem_merge::Draft;
use tandem_proto::Reply;

/// `XRANGE key start end [COUNT count]`, `XREVRANGE key end start [COUNT count]`
pub(super) fn xrange(
    is_reverse: bool,
    args: &[&[u8]],
    draft: &Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (start, end) = if is_reverse {
        (args[3], args[2])
    } else {
        (args[2], args[3])
    };
    let (start, end) = (StreamId::parse_start(start)?, StreamId::parse_end(end)?);
    let mut count = usize::MAX;
    for option in args[4..].chunks(2) {
        match option {
            [name, value] if is(name, "count") => {
                count = usize::try_from(integer(value)?).unwrap_or(0);
            }
            _ => return Err(Refusal::Syntax),
        }
    }
    let stream = Stream::open(draft, args[1])?;
    if count == 0 && stream.exists() {
        reply.null_array();
        return Ok(());
    }
    let indexes = stream.between(&Name::entries(), start, end);
    let count = count.min(indexes.len());
    reply.array(count);
    let indexes = if is_reverse {
        indexes.end - count..indexes.end
    } else {
        indexes.start..indexes.start + count
    };
    let mut answer = |(name, value): (&[u8], &[u8])| Entry::read(value).answer(id_in(name), reply);
    let entries = stream.range(indexes);
    if is_reverse {
        entries.rev().for_each(&mut answer);
    } else {
        entries.for_each(&mut answer);
    }
    Ok(())
}

/// `XLEN key`
pub(super) fn xlen(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    reply.integer(Stream::open(draft, args[1])?.length() as i64);
    Ok(())
}

/// `XDEL key id...`
pub(super) fn xdel(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (ids, names, mut state) = {
        let stream = Stream::open(draft, args[1])?;
        if !stream.exists() {
            reply.integer(0);
            return Ok(());
        }
        let ids = args[2..].iter().map(|text| StreamId::parse(text, 0));
        let mut ids = ids.collect::<Result<BTreeSet<_>, _>>()?;
        ids.retain(|id| stream.entry(*id).is_some());
        let indexes = ids
            .iter()
            .map(|id| stream.between(&Name::entries(), *id, *id));
        let names: Vec<Name> = indexes
            .flat_map(|indexes| names_at(&stream, indexes))
            .collect();
        let state = State::read(&stream, env.writer);
        (ids, names, state)
    };
    remove_all(args[1], &names, draft);
    if ids.last().is_some_and(|id| state.remove(*id)) {
        state.write(args[1], draft);
    }
    reply.integer(ids.len() as i64);
    Ok(())
}

//! XSETID.

use super::id::StreamId;
use super::retire::retire_writers;
use super::source::Source;
use super::state::State;
use super::view::Stream;
use crate::argument::{integer, is};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use tandem_merge::Draft;
use tandem_proto::Reply;

/// `XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]`
pub(super) fn xsetid(
    source: Source,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let last = StreamId::parse(args[2], 0)?;
    let (mut added, mut removed) = (None, None);
    for option in args[3..].chunks(2) {
        match option {
            [name, value] if is(name, "entriesadded") => {
                let negative = Refusal::Message("entries_added must be positive");
                added = Some(u64::try_from(integer(value)?).map_err(|_| negative)?);
            }
            [name, value] if is(name, "maxdeletedid") => {
                let id = StreamId::parse(value, 0)?;
                if last < id {
                    return Err(Refusal::Message(
                        "The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
                    ));
                }
                removed = Some(id).filter(|id| *id != StreamId::MIN);
            }
            _ => return Err(Refusal::Syntax),
        }
    }
    let (mut state, is_created) = {
        let stream = Stream::open_existing(draft, args[1])?;
        let state = State::read(&stream, env.stream_writer());
        // Redis 7.0 allows this.
        if last < state.removed && source == Source::Client {
            return Err(Refusal::Message(
                "The ID specified in XSETID is smaller than current max_deleted_entry_id",
            ));
        }
        if let Some((_, top)) = stream.ends() {
            if last < top {
                return Err(Refusal::Message(
                    "The ID specified in XSETID is smaller than the target stream top item",
                ));
            }
            if added.is_some_and(|added| added < stream.length() as u64) {
                return Err(Refusal::Message(
                    "The entries_added specified in XSETID is smaller than the target stream length",
                ));
            }
        }
        (state, stream.is_created())
    };
    if !is_created {
        // Remove the remains of a deleted stream.
        draft.drain(args[1]);
    }
    let removed_max = removed.unwrap_or(StreamId::MAX);
    let lowers = last < state.last || removed_max < state.removed;
    // An import writes as if it were alone, but other writers may be running.
    if lowers && source == Source::Client && env.concurrency.has_successive_writers() {
        // Overwriting the share of a failed primary could hide the numbers of entries that it still returns with.
        retire_writers(args[1], &state, 0, env, draft);
        State::lower_retired(args[1], last, removed_max, draft);
        state = State::read(&Stream::of(draft, args[1]), env.stream_writer());
    }
    state.set(last, added, removed);
    state.write(args[1], draft);
    reply.ok();
    Ok(())
}

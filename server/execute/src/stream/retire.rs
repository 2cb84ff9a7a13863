//! Bounds the number of writers of a stream, which would otherwise grow with each restart and failover.
//!
//! The counts of a retired writer pass to the *heir*, a share that each server id has, and its entries become a run
//! (`run.rs`). Two primaries of a group that retire the same writer store the same counts.

use super::layout::{Name, Writer, is_writer_of};
use super::producers::Tally;
use super::state::State;
use super::unread::late_indexes;
use super::view::Stream;
use crate::env::Env;
use tandem_merge::Draft;
use tandem_proto::ServerId;

/// Number of earlier writers that stay. If a retired one still returns with new entries, groups get its old ones again.
pub(super) const WRITERS_KEPT: usize = 8;

/// Whether the next entry is the first of its writer, in a stream that may have too many others.
pub(super) fn is_retirement_due(state: &State) -> bool {
    state.is_new_writer() && state.masters().count() > WRITERS_KEPT
}

/// Retires all predecessors but the `kept` latest, and those with late entries that a group has yet to read.
pub(super) fn retire_writers(
    key: &[u8],
    state: &State,
    kept: usize,
    env: &Env<'_>,
    draft: &mut Draft<'_>,
) {
    let server_id = draft
        .origin()
        .map_or(ServerId::NONE, |origin| origin.server_id);
    let mut oldest: Vec<_> = state.masters().collect();
    {
        let stream = Stream::of(draft, key);
        oldest.retain(|(writer, _)| *writer != env.stream_writer());
        if !env.concurrency.has_successive_writers() {
            oldest.retain(|(writer, _)| belongs_to(&stream, *writer, server_id));
        }
        // The numbers of a writer begin at the time of its first entry.
        oldest.sort_unstable_by_key(|(writer, number)| (*number, *writer));
        oldest.truncate(oldest.len().saturating_sub(kept));
        for (_, group) in stream.groups() {
            oldest.retain(|(writer, _)| late_indexes(&stream, &group, *writer).is_empty());
        }
    }
    for (writer, _) in oldest {
        State::retire(key, writer, server_id, draft);
        Tally::retire(key, writer, server_id, draft);
    }
}

/// Whether a writer is known to have had this server id.
fn belongs_to(stream: &Stream<'_>, writer: Writer, server_id: ServerId) -> bool {
    let author = stream.author(&Name::writer(writer));
    author.is_some_and(|origin| origin.server_id == server_id && is_writer_of(writer, origin))
}

//! Bounds the number of writers of a stream, which would otherwise grow with each restart and failover.
//!
//! The counts of a retired writer pass to writer 0, and groups read its entries by id alone. Two primaries that retire
//! the same writer store the same counts.

use super::producers::Tally;
use super::state::State;
use super::unread::late_indexes;
use super::view::Stream;
use crate::env::Env;
use tandem_merge::Draft;

/// Number of earlier writers that stay. If a retired one still returns with new entries, groups get its old ones again.
pub(super) const WRITERS_KEPT: usize = 8;

/// Whether the next entry is the first of its writer, in a stream with too many others.
pub(super) fn is_retirement_due(state: &State, env: &Env<'_>) -> bool {
    state.is_new_writer()
        && env.concurrency.has_successive_writers()
        && state.masters().count() > WRITERS_KEPT
}

/// Retires all other writers but the `kept` latest, and those with late entries that a group has yet to read.
pub(super) fn retire_writers(
    key: &[u8],
    state: &State,
    kept: usize,
    env: &Env<'_>,
    draft: &mut Draft<'_>,
) {
    let mut oldest: Vec<_> = state
        .masters()
        .filter(|(writer, _)| *writer != env.writer)
        .collect();
    // The numbers of a writer begin at the time of its first entry.
    oldest.sort_unstable_by_key(|(writer, number)| (*number, *writer));
    oldest.truncate(oldest.len().saturating_sub(kept));
    {
        let stream = Stream::of(draft, key);
        for (_, group) in stream.groups() {
            oldest.retain(|(writer, _)| late_indexes(&stream, &group, *writer).is_empty());
        }
    }
    for (writer, _) in oldest {
        State::retire(key, writer, draft);
        Tally::retire(key, writer, draft);
    }
}

//! Turns the difference between two states of a list into commands. Elements are identified by their positions, which
//! never change. Redis addresses the middle of a list by value, so the element there is first replaced by a marker.

use crate::redis::buffer::{Commands, word};
use std::collections::BTreeSet;
use tandem_merge::{Draft, Effect};

/// Appends the commands for a record that has touched these positions. Returns false, and appends nothing, if no
/// element is left of the old list.
pub(super) fn describe(
    (before, after): (&Draft<'_>, &Draft<'_>),
    key: &[u8],
    (touched, effects): (&BTreeSet<&[u8]>, &[Effect<'_>]),
    marker: &[u8],
    out: &mut Commands,
) -> bool {
    let (old, new) = (before.by_position(key), after.by_position(key));
    let is_new = |name: &&&[u8]| old.value(name).is_none();
    let added = touched.iter().filter(is_new);
    let added: BTreeSet<usize> = added.filter_map(|name| new.rank(name)).collect();
    let is_kept = |index: &usize| !added.contains(index);
    let ends = (0..new.len())
        .find(is_kept)
        .zip((0..new.len()).rfind(is_kept));
    let old_index = |index| old.rank(new.at(index)?.0);
    let Some(((first, last), (from, to))) =
        ends.and_then(|ends| Some((ends, old_index(ends.0).zip(old_index(ends.1))?)))
    else {
        return false;
    };
    if to - from + 1 < old.len() {
        out.push(&[b"LTRIM", key, &word(from), &word(to)]);
    }
    let removed = (to - from + 1).saturating_sub(new.len() - added.len());
    if removed > 0 {
        let mut candidates: BTreeSet<_> = touched.iter().filter_map(|it| old.rank(it)).collect();
        for effect in effects {
            if let Effect::Cut { first, last, .. } = effect {
                candidates
                    .extend(old.count_before(first).max(from)..=old.count_before(last).min(to));
            }
        }
        for index in candidates.range(from..to) {
            if old
                .at(*index)
                .is_some_and(|(name, _)| new.value(name).is_none())
            {
                out.push(&[b"LSET", key, &word(index - from), marker]);
            }
        }
        out.push(&[b"LREM", key, &word(removed), marker]);
    }
    let value = |index| new.at(index).map_or(&[][..], |(_, value)| value);
    out.push_many((b"LPUSH", key), |push| {
        (0..first).rev().for_each(|index| push(&[value(index)]));
    });
    for &index in added.range(first..last) {
        let previous = word(index - 1);
        out.push(&[b"LSET", key, &previous, marker]);
        out.push(&[b"LINSERT", key, b"AFTER", marker, value(index)]);
        out.push(&[b"LSET", key, &previous, value(index - 1)]);
    }
    out.push_many((b"RPUSH", key), |push| {
        (last + 1..new.len()).for_each(|index| push(&[value(index)]));
    });
    for name in touched {
        if let Some((index, former)) = new.rank(name).zip(old.value(name))
            && former != value(index)
        {
            out.push(&[b"LSET", key, &word(index), value(index)]);
        }
    }
    true
}

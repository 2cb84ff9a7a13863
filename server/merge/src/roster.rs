//! Reads the roster of a small hash (merge-model.md, rule 21). `draft/roster.rs` describes and writes it.

use crate::collection::order::name_hash;
use std::ops::RangeInclusive;

/// Widths of a tag in bytes. With a single byte, fields that are not on the roster would often seem to be.
pub(crate) const WIDTHS: RangeInclusive<usize> = 2..=7;

/// Returns the width and the tags of a roster, or `None` if it is malformed.
pub(crate) fn tags(roster: &[u8]) -> Option<(usize, impl Iterator<Item = u64>)> {
    let (width, tags) = roster.split_first()?;
    let width = Some(usize::from(*width)).filter(|width| WIDTHS.contains(width))?;
    let number = |tag: &[u8]| tag.iter().rfold(0, |high, low| high << 8 | u64::from(*low));
    Some((width, tags.chunks_exact(width).map(number)))
}

pub(crate) fn tag_of(hash: u64, width: usize) -> u64 {
    hash & ((1 << (8 * width)) - 1)
}

/// Whether a roster has the tag of a field.
pub(crate) fn is_on_roster(roster: &[u8], field: &[u8]) -> bool {
    tags(roster).is_some_and(|(width, mut tags)| {
        let wanted = tag_of(name_hash(field), width);
        tags.any(|tag| tag == wanted)
    })
}

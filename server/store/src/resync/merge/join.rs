//! Merges one difference into the objects of a side (merge-model.md, rule 6).

use tandem_merge::overruled::{Found, compare_states};
use tandem_merge::{Kind, Object, PartEnd, VersionVector, merge_objects};

use super::entry::Difference;
use crate::database::Database;
use crate::error::StoreError;
use crate::hash::hash_key;
use crate::resync::part::PART_BYTES;
use crate::resync::side::Side;
use crate::tree::ReadScope;

/// Merges a difference whose object has the version vector `their_vv`. The objects of the side must match its history
/// exactly.
pub(super) fn join(
    database: &Database,
    side: &mut Side,
    difference: &Difference<'_>,
    their_vv: &VersionVector,
) -> Result<(), StoreError> {
    let mut from = difference.from.clone();
    loop {
        let mut found = Found::new(database.number);
        let (end, bytes) = join_part(side, (difference, their_vv), from.as_ref(), &mut found)?;
        database.note_found(found);
        side.bound_memory(database, bytes)?;
        if end == difference.to {
            return Ok(());
        }
        from = end;
    }
}

/// Merges a bounded number of the elements after `from`. Returns where they end, and their size.
fn join_part(
    side: &Side,
    (difference, their_vv): (&Difference<'_>, &VersionVector),
    from: Option<&PartEnd>,
    found: &mut Found,
) -> Result<(Option<PartEnd>, usize), StoreError> {
    let (key, hash) = (difference.key, hash_key(difference.key));
    let (my_vv, origins) = (&side.history.vv, &side.history.origins);
    let mut guard = side.cells.lock_key(hash, key)?;
    Ok(ReadScope::run(|scope| {
        let range = (from, difference.to.as_ref());
        let object = guard.bucket.and_then(|it| guard.stripe.at(scope, hash, it));
        let (mine, end) = match object.map(|it| it.part(range, PART_BYTES, origins)) {
            Some((part, end)) => (Some(part), end),
            None => (None, difference.to.clone()),
        };
        let range = (from, end.as_ref());
        let theirs = difference.theirs.as_ref().map(|theirs| {
            if range == difference.range() {
                theirs.clone()
            } else {
                theirs.part(range, usize::MAX, origins).0
            }
        });
        let is_whole = range == (None, None);
        // The conflicts in a part of a document can be found only with its other parts, as the scan has done.
        let is_document = |end: &PartEnd| end.kind() == Kind::Json;
        if !from.into_iter().chain(&end).any(is_document) {
            compare_states(
                mine.as_ref(),
                my_vv,
                theirs.as_ref(),
                their_vv,
                origins,
                found,
            );
        }
        let merged = merge_objects(mine.clone(), my_vv, theirs, their_vv, origins);
        let merged = merged.unwrap_or_else(|| Object::new(key));
        let bytes = merged.heap_bytes();
        side.cells.note_contributions_of(&merged);
        guard.stripe.revise(scope, hash, key, |object, origins| {
            match mine.filter(|_| !is_whole) {
                Some(mine) => object.replace_part(&mine, &merged, from.is_none(), origins),
                None => *object = merged,
            }
        });
        (end, bytes)
    })?)
}

//! Frees the storage that no reader can reach: taken children in runs, and changes to values that are gone. Neither
//! can become visible again, so this is safe beside any concurrent write.

use super::changes::{Change, Changes};
use super::container::runs_from;
use super::document::Document;
use super::failure::Result;
use super::packed;
use super::taken::{Taken, is_taken};
use super::value::Shape;
use tandem_merge::codec::put_prefixed;
use tandem_merge::document::{BLOCK_CHILDREN, Content, Form, Link, Owner, Part, owners};
use tandem_merge::record::RECORD_BYTES_MAX;
use tandem_merge::{Draft, Elements, Kind};

/// A run is written again if that halves it, and saves this many bytes.
const SAVED_BYTES_MIN: usize = 128;
/// Number of times that this is examined while all children of a run are taken one by one.
const CHECKS_PER_RUN: usize = 16;
/// One edit in this many looks for hidden cells.
const EDITS_PER_SEARCH: u64 = 16;
/// A search ends after this many visible cells, or when it has removed this many bytes of names.
const VISIBLE_CELLS_MAX: usize = 4;
const SWEPT_BYTES_MAX: usize = 64 << 10;

/// The packed children that one command takes from an object or array.
#[derive(Debug)]
pub(super) struct Taking {
    /// The type of the container, if it has runs.
    pub(super) runs: Option<Shape>,
    pub(super) indexes: Vec<usize>,
}

impl Taking {
    /// Marks the children as taken, and shrinks their runs.
    pub(super) fn plan(
        mut self,
        cells: &Elements<'_>,
        prefix: &[u8],
        changes: &mut Changes,
    ) -> Result {
        self.indexes.sort_unstable();
        for indexes in self
            .indexes
            .chunk_by(|one, next| one / BLOCK_CHILDREN == next / BLOCK_CHILDREN)
        {
            let number = indexes[0] / BLOCK_CHILDREN;
            let taken = Taken::read(cells, prefix, indexes[0]..indexes[0] + 1);
            let mut name = Part::Taken.numbered(prefix, number);
            changes.remove_all(cells, &name)?;
            name.extend(taken.bitmap_with(number, indexes));
            changes.push(name, Change::Put(Vec::new()))?;
        }
        self.runs.map_or(Ok(()), |shape| {
            self.shrink_runs(shape, cells, prefix, changes)
        })
    }

    fn shrink_runs(
        &self,
        shape: Shape,
        cells: &Elements<'_>,
        prefix: &[u8],
        changes: &mut Changes,
    ) -> Result {
        let mut end = 0;
        let mut removed = 0;
        for &index in &self.indexes {
            let next = (index >= end).then(|| runs_from(cells, prefix, index).next());
            let Some((first, run)) = next.flatten() else {
                continue;
            };
            end = first + packed::entries(run, shape).count();
            let taken = Taken::read(cells, prefix, first..end);
            let is_gone =
                |index: usize| taken.contains(index) || self.indexes.binary_search(&index).is_ok();
            let new_before = |end: usize| self.indexes.partition_point(|index| *index < end);
            let left_before = taken.left_before(end) - taken.left_before(first);
            let left = left_before.saturating_sub(new_before(end) - new_before(first));
            let interval = (end - first) / CHECKS_PER_RUN + 1;
            if left == 0 && (first..end).all(is_gone) {
                changes.push(Part::Runs.numbered(prefix, first), Change::Remove)?;
                removed += 1;
            } else if left / interval < left_before / interval
                && let Some(run) = shrunk(run, shape, |offset| is_gone(first + offset))
            {
                changes.push(Part::Runs.numbered(prefix, first), Change::Put(run))?;
            }
        }
        if removed > 0 && runs_from(cells, prefix, 0).nth(removed).is_none() {
            changes.remove_all(cells, &Part::Buckets.name(prefix, &[]))?;
        }
        Ok(())
    }
}

/// Returns a run with empty entries for the children that are gone, if that is worth a write.
fn shrunk(run: &[u8], shape: Shape, is_gone: impl Fn(usize) -> bool) -> Option<Vec<u8>> {
    let entries = || packed::entries(run, shape).enumerate();
    let gone = entries().filter(|(offset, _)| is_gone(*offset));
    let saved: usize = gone.map(|(_, (name, body))| name.len() + body.len()).sum();
    if saved < SAVED_BYTES_MIN.max(run.len() / 2) {
        return None;
    }
    let mut out = Vec::with_capacity(run.len() - saved);
    for (offset, entry) in entries() {
        let (name, body) = if is_gone(offset) {
            Default::default()
        } else {
            entry
        };
        if shape == Shape::Object {
            put_prefixed(&mut out, name);
        }
        put_prefixed(&mut out, body);
    }
    Some(out)
}

/// Sometimes removes hidden cells, from a random one on. The more of them there are, the sooner they are found.
pub(super) fn remove_hidden(
    document: &Document<'_>,
    draft: &Draft<'_>,
    key: &[u8],
    changes: &mut Changes,
) -> Result {
    let cells = &document.cells;
    let random = draft.change_hash();
    if !random.is_multiple_of(EDITS_PER_SEARCH) || changes.bytes() > RECORD_BYTES_MAX / 2 {
        return Ok(());
    }
    let holds = |owner: Owner<'_>| match owner.link {
        Link::Packed(index) => !is_taken(cells, owner.outer, index),
        Link::Cell([], _) if owner.prefix == document.root().prefix() => true,
        Link::Cell(_, generation) => {
            // A save that has lost wins again if a master removes only the other one.
            let name = owner.deciding_name();
            let mut writes = draft
                .stored_values(key, Kind::Json, &name)
                .chain(cells.value(&name));
            writes.any(|cell| Content::decode(cell).form == Form::Saved(generation))
        }
    };
    let start = (random / EDITS_PER_SEARCH) as usize % cells.len().max(1);
    let bytes_max = changes.bytes() + SWEPT_BYTES_MAX;
    let mut visible = 0;
    for (name, _) in cells.range(start..usize::MAX) {
        if changes.contains(name) || owners(name).all(holds) {
            visible += 1;
        } else if changes.bytes() + name.len() <= bytes_max {
            changes.push(name.to_vec(), Change::Remove)?;
        } else {
            break;
        }
        if visible == VISIBLE_CELLS_MAX {
            break;
        }
    }
    Ok(())
}

//! Adds keys to the index by time that no checkpoint has put there: those of a full resync, and those of earlier
//! releases. Each step is one run, which also stores the hash at which the next step begins.

use super::Tree;
use super::error::TreeError;
use super::scope::ReadScope;
use super::time_index::{IndexEdits, read_due};
use crate::background::yield_core;
use crate::due::{Due, Interval};
use crate::hash::SliceId;
use tandem_merge::Object;

/// Bytes of keys and states that a step reads.
const READ_BYTES_MAX: usize = if cfg!(test) { 16 << 10 } else { 32 << 20 };
/// Memory for the rows of a step, or of the run of a full resync.
const EDIT_BYTES_MAX: usize = if cfg!(test) { 4 << 10 } else { 4 << 20 };
/// The cost of reading a page or a damaged block.
const BLOCK_BYTES: usize = 4 << 10;

impl IndexEdits<'_> {
    /// Adds the next key of a new tree. Once memory is full, leaves the remaining keys to [`Tree::index_step`].
    pub(crate) fn add_if_room(&mut self, hash: u64, object: &Object, state_bytes: usize) {
        if self.bytes() < EDIT_BYTES_MAX {
            self.add(hash, object.key(), Due::of(object.summary()), state_bytes);
        } else {
            self.state.unindexed.cover(Interval::new(hash, u64::MAX));
        }
    }
}

/// One step of indexing.
struct Step<'t> {
    tree: &'t Tree,
    edits: IndexEdits<'t>,
    read_bytes: usize,
}

impl Step<'_> {
    fn is_full(&self) -> bool {
        self.read_bytes >= READ_BYTES_MAX || self.edits.bytes() >= EDIT_BYTES_MAX
    }

    /// Indexes keys until the step is full.
    fn read(&mut self, scope: &ReadScope) -> Result<(), TreeError> {
        let Interval { start, end } = self.edits.state.unindexed;
        for row in self
            .tree
            .rows_between(&start.to_be_bytes(), &end.to_be_bytes())
        {
            yield_core();
            let (row, state) = row?;
            let Some((hash, key)) = row.split_first_chunk() else {
                continue;
            };
            let hash = u64::from_be_bytes(*hash);
            self.edits.state.unindexed.start = hash;
            if self.is_full() && hash > start {
                return Ok(());
            }
            self.read_bytes += row.len();
            let Some(state) = state else { continue };
            self.read_bytes += state.len();
            // The sweeper could do nothing with a key that does not decode.
            if let Ok(object) = self.tree.load(scope, key, &state) {
                if object.has_field_expiry() && object.has_pages() {
                    self.read_bytes += BLOCK_BYTES;
                }
                self.edits.add(hash, key, read_due(&object)?, state.len());
            }
        }
        self.edits.state.unindexed = Interval::default();
        Ok(())
    }

    /// Leaves out the rest of the slice in which reading has failed.
    fn skip_slice(&mut self) {
        let state = &mut self.edits.state;
        let start = state.unindexed.start;
        let next = SliceId::of(start).last().saturating_add(1);
        state.skipped.cover(Interval::new(start, next));
        state.unindexed.start = next;
        self.read_bytes += BLOCK_BYTES;
    }
}

impl Tree {
    /// Indexes a bounded range of keys. No other run may be written meanwhile.
    pub(crate) fn index_step(&self) -> Result<(), TreeError> {
        let mut step = Step {
            tree: self,
            edits: IndexEdits::new(self),
            read_bytes: 0,
        };
        while !step.edits.state.unindexed.is_empty() && !step.is_full() {
            match ReadScope::try_run(|scope| step.read(scope)) {
                Err(error) if error.marks_tree() => step.skip_slice(),
                read => read?,
            }
        }
        self.ingest(|_, sink| step.edits.write(sink).map(drop))?;
        self.set_index(step.edits.state);
        Ok(())
    }
}

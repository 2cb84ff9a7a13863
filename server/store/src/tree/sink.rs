//! Writes one sorted run.

use lsm_tree::{InternalValue, Slice, ValueType};
use tandem_merge::PageId;

use super::TreeError;
use super::files::Files;
use super::health::Health;
use super::memory::MemoryTree;
use super::piece::Piece;
use super::row_key::PAGE_HASH;
use super::rows::Rows;
use super::run_writer::{Kind, RunWriter, table_bytes};
use super::version::{Run, RunId, Version};
use crate::disk::{Disk, RealDisk, Space};

enum Target<'t> {
    Files(&'t Files, Box<RunWriter<'t>>),
    Memory(&'t MemoryTree, Vec<(Vec<u8>, Option<Slice>)>),
}

/// The writer of a sorted run.
pub(crate) struct Sink<'t> {
    target: Target<'t>,
    /// Number of rows, including those that a revision has left as they were.
    pub(super) count: usize,
    /// Set once a part of the run is committed.
    run: Option<RunId>,
    /// Reused buffer for the hash and key of a row.
    key: Vec<u8>,
    pub(super) health: &'t Health,
}

impl std::fmt::Debug for Sink<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sink")
            .field("count", &self.count)
            .finish_non_exhaustive()
    }
}

impl<'t> Sink<'t> {
    pub(super) fn new(rows: &'t Rows, health: &'t Health) -> Self {
        let target = match rows {
            Rows::Files { files, .. } => {
                let writer = RunWriter::new(files, Kind::Ingested, next_table_bytes(files));
                Target::Files(files, Box::new(writer))
            }
            Rows::Memory(tree) => Target::Memory(tree, Vec::new()),
        };
        Self {
            target,
            count: 0,
            run: None,
            key: Vec::new(),
            health,
        }
    }

    /// Compresses the run, which no writer is waiting for.
    pub(crate) fn compress(&mut self) {
        if let Target::Files(files, writer) = &mut self.target {
            let is_first = files.version().runs.is_empty();
            writer.kind = if is_first { Kind::Oldest } else { Kind::Merged };
        }
    }

    /// Abandons the run, so that none of it becomes visible.
    pub(crate) fn discard(&mut self) {
        self.count = 0;
    }

    /// Writes the next page, or removes it for `None`. Pages must follow all keys.
    pub(crate) fn put_page(&mut self, page: PageId, leaf: Option<&[u8]>) -> Result<(), TreeError> {
        self.put(PAGE_HASH, &page.get().to_be_bytes(), leaf)
    }

    /// Writes the next key with its state, or a tombstone for `None`.
    pub(crate) fn put(
        &mut self,
        hash: u64,
        key: &[u8],
        state: Option<impl Into<Slice>>,
    ) -> Result<(), TreeError> {
        self.key.clear();
        self.key.extend_from_slice(&hash.to_be_bytes());
        self.key.extend_from_slice(key);
        self.count += 1;
        let writer = match &mut self.target {
            Target::Files(_, writer) => writer,
            Target::Memory(_, run) => {
                run.push((self.key.clone(), state.map(Into::into)));
                return Ok(());
            }
        };
        let key = self.key.as_slice();
        let row = match state {
            Some(state) => InternalValue::from_components(key, state, 0, ValueType::Value),
            None => InternalValue::new_tombstone(key, 0),
        };
        let written = writer.write(row);
        written.map_err(|source| self.health.error("write", source))
    }

    /// Commits the beginning of the run. Only for a tree that has no readers yet.
    pub(super) fn commit_full_tables(&mut self) -> Result<(), TreeError> {
        let Target::Files(files, writer) = &mut self.target else {
            return Ok(());
        };
        let pieces = writer.take_finished();
        if !pieces.is_empty() {
            let committed = extend_run(files, &mut self.run, pieces);
            committed.map_err(|error| self.health.error("register tables of", error.into()))?;
            writer.table_bytes = next_table_bytes(files);
        }
        Ok(())
    }

    /// Makes the run durable and visible.
    pub(super) fn commit(mut self) -> Result<(), TreeError> {
        match self.target {
            Target::Memory(tree, run) => tree.ingest(run),
            Target::Files(files, writer) => {
                let fail = |source| self.health.error("register tables of", source);
                let pieces = writer.finish().map_err(fail)?;
                let committed = extend_run(files, &mut self.run, pieces);
                committed.map_err(|error| fail(error.into()))?;
            }
        }
        Ok(())
    }
}

pub(super) fn next_table_bytes(files: &Files) -> u64 {
    let space = RealDisk.space(&files.directory);
    table_bytes(space.unwrap_or(Space::UNBOUNDED), files.version().bytes())
}

/// Commits pieces at the end of a run. Without an id, they begin the newest run.
fn extend_run(files: &Files, id: &mut Option<RunId>, pieces: Vec<Piece>) -> std::io::Result<()> {
    files.commit(|version| {
        let mut runs = version.runs.clone();
        if let Some(id) = id {
            assert_eq!(runs[0].id, *id, "no run overtakes an unfinished one");
            runs[0].pieces.extend(pieces);
        } else {
            let run = Run {
                id: *id.insert(files.new_run()),
                pieces,
                is_draining: false,
            };
            runs.insert(0, run);
        }
        Version::new(runs, version.cursor.clone())
    })
}

//! Writes one sorted run.

use lsm_tree::{InternalValue, Slice, ValueType};
use tandem_merge::PageId;

use super::TreeError;
use super::files::Files;
use super::health::Health;
use super::memory::MemoryTree;
use super::row_key::PAGE_HASH;
use super::rows::Rows;
use super::run_writer::{Kind, RunWriter, table_bytes};
use super::version::{Run, Version};
use crate::disk::{Disk, RealDisk, Space};

enum Target<'t> {
    Files(&'t Files, Box<RunWriter<'t>>),
    Memory(&'t MemoryTree, Vec<(Vec<u8>, Option<Slice>)>),
}

/// The writer of a sorted run.
pub(crate) struct Sink<'t> {
    target: Target<'t>,
    pub(super) count: usize,
    /// Reused buffer for the hash and key of a row.
    key: Vec<u8>,
    health: &'t Health,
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
                let space = RealDisk.space(&files.directory);
                let table_bytes =
                    table_bytes(space.unwrap_or(Space::UNBOUNDED), files.version().bytes());
                let writer = RunWriter::new(files, Kind::Ingested, table_bytes);
                Target::Files(files, Box::new(writer))
            }
            Rows::Memory(tree) => Target::Memory(tree, Vec::new()),
        };
        Self {
            target,
            count: 0,
            key: Vec::new(),
            health,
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

    /// Makes the run durable and visible.
    pub(super) fn commit(self) -> Result<(), TreeError> {
        match self.target {
            Target::Memory(tree, run) => tree.ingest(run),
            Target::Files(files, writer) => {
                let fail = |source| self.health.error("register tables of", source);
                let pieces = writer.finish().map_err(fail)?;
                let committed = files.commit(|version| {
                    let mut runs = vec![Run {
                        id: files.new_run(),
                        pieces,
                        is_draining: false,
                    }];
                    runs.extend_from_slice(&version.runs);
                    Version::new(runs, version.cursor.clone())
                });
                committed.map_err(|error| fail(error.into()))?;
            }
        }
        Ok(())
    }
}

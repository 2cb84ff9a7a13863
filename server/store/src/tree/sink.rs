//! Writes one sorted run.

use std::io;

use lsm_tree::Slice;
use tandem_merge::PageId;

use super::TreeError;
use super::health::Health;
use super::row_key::PAGE_HASH;
use super::turnover::Turnover;
use crate::background::yield_core;
use crate::disk::{Disk, RealDisk};

/// Number of rows between two calls of [`yield_core`].
const ROWS_PER_PAUSE: usize = 32;
/// A run asks for the free space whenever it has grown by this much, and leaves as much to the log.
const STEP_BYTES: usize = 1 << 20;

pub(super) enum Ingestion<'t> {
    Files(Box<lsm_tree::AnyIngestion<'t>>),
    Memory(Vec<(Vec<u8>, Option<Slice>)>),
}

/// The writer of a sorted run.
pub(crate) struct Sink<'t> {
    pub(super) into: Ingestion<'t>,
    pub(super) count: usize,
    /// Bytes since the free space was last checked.
    unchecked_bytes: usize,
    /// Reused buffer for the hash and key of a row.
    key: Vec<u8>,
    health: &'t Health,
    pub(super) turnover: Turnover,
}

impl std::fmt::Debug for Sink<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sink")
            .field("count", &self.count)
            .finish_non_exhaustive()
    }
}

impl<'t> Sink<'t> {
    pub(super) fn new(into: Ingestion<'t>, health: &'t Health) -> Self {
        Self {
            into,
            count: 0,
            unchecked_bytes: 0,
            key: Vec::new(),
            health,
            turnover: Turnover::default(),
        }
    }

    /// Abandons the run, so that none of it becomes visible.
    pub(crate) fn discard(&mut self) {
        self.count = 0;
    }

    /// Writes the next page, or removes it for `None`. Pages must follow all keys.
    pub(crate) fn put_page(&mut self, page: PageId, leaf: Option<&[u8]>) -> Result<(), TreeError> {
        self.turnover.note(leaf);
        self.put(PAGE_HASH, &page.get().to_be_bytes(), leaf)
    }

    /// Notes that a row of about this size replaces an older one.
    pub(crate) fn note_replaced(&mut self, bytes: usize) {
        self.turnover.replaced_bytes += bytes as u64;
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
        let run = match &mut self.into {
            Ingestion::Files(run) => run,
            Ingestion::Memory(run) => {
                run.push((self.key.clone(), state.map(Into::into)));
                return Ok(());
            }
        };
        if self.count.is_multiple_of(ROWS_PER_PAUSE) {
            yield_core();
        }
        let (key, state) = (self.key.as_slice(), state.map(Into::<Slice>::into));
        self.unchecked_bytes += key.len() + state.as_ref().map_or(0, |it| it.len());
        if self.unchecked_bytes >= STEP_BYTES {
            let needed = std::mem::take(&mut self.unchecked_bytes) + STEP_BYTES;
            if RealDisk
                .space(&self.health.directory)
                .is_ok_and(|it| it.free_bytes < needed as u64)
            {
                let full = io::Error::from(io::ErrorKind::StorageFull);
                return Err(self.health.error("write", full.into()));
            }
        }
        match state {
            Some(state) => run.write(key, state),
            None => run.write_tombstone(key),
        }
        .map_err(|source| self.health.error("write", source))
    }
}

//! Settings of a source's session: batch sizes, and how to run a scan.

use crate::message::Message;
use tandem_proto::StoredDatabase;
use tandem_store::StoreError;
use tandem_store::resync::{Chunk, Source};

/// State of a scan.
#[derive(Debug)]
pub enum Scanned {
    /// A range of packed objects.
    Chunk(Chunk, Vec<u8>),
    /// No chunk is ready yet.
    NotYet,
    /// The scan is complete.
    End,
}

/// A scan of a database's objects. The caller decides on which thread it runs.
pub trait Scan: Send {
    /// Returns the next chunk.
    fn next(&mut self) -> Result<Scanned, StoreError>;

    /// Returns the buffer of a chunk for reuse.
    fn recycle(&mut self, packed: Vec<u8>);
}

/// Sizes of batches. The simulator uses small ones to produce more interleavings.
#[derive(Debug, Clone, Copy)]
pub struct BatchSizes {
    /// Largest number of records in a batch.
    pub records: u64,
    /// Largest size of a batch in bytes.
    pub bytes: usize,
    /// Largest amount of log that is read for one batch, in bytes.
    pub read_bytes: u64,
    /// Approximate size of a chunk in a full resync, in bytes.
    pub chunk_bytes: usize,
    /// Size in bytes above which a chunk is split into parts of that size.
    pub part_bytes: usize,
}

impl BatchSizes {
    /// Appends the frames of a chunk.
    pub(crate) fn encode_chunk(
        self,
        database: StoredDatabase,
        chunk: Chunk,
        mut packed: &[u8],
        out: &mut Vec<u8>,
    ) {
        while let Some((part, rest)) = packed.split_at_checked(self.part_bytes) {
            Message::FullPart {
                database,
                packed: part,
            }
            .encode(out);
            packed = rest;
        }
        let Chunk { first, last, vv } = chunk;
        Message::FullSlice {
            database,
            first,
            last,
            vv,
            packed,
        }
        .encode(out);
    }
}

impl Default for BatchSizes {
    fn default() -> Self {
        Self {
            records: 2_000,
            bytes: 256 << 10,
            read_bytes: 4 << 20,
            chunk_bytes: 256 << 10,
            part_bytes: 4 << 20,
        }
    }
}

/// Starts a scan of a database, given its number and the approximate chunk size in bytes.
pub type BeginScan = fn(Source, StoredDatabase, usize) -> Result<Box<dyn Scan>, StoreError>;

/// Settings of a source's session.
#[derive(Debug, Clone, Copy)]
pub struct SourceSettings {
    /// Largest number of unacknowledged bytes per receiver and database.
    pub window_bytes: u64,
    /// Sizes of batches.
    pub sizes: BatchSizes,
    /// Starts a scan.
    pub begin_scan: BeginScan,
}

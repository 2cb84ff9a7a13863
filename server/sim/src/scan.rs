//! The scan of a full resync, without a thread of its own.

use tandem_link::source::{Scan, Scanned};
use tandem_proto::StoredDatabase;
use tandem_store::StoreError;
use tandem_store::resync::Source;

struct InlineScan {
    source: Source,
    chunk_bytes: usize,
}

impl Scan for InlineScan {
    fn next(&mut self) -> Result<Scanned, StoreError> {
        let mut packed = Vec::new();
        let chunk = self.source.next_chunk(self.chunk_bytes, &mut packed)?;
        Ok(chunk.map_or(Scanned::End, |chunk| Scanned::Chunk(chunk, packed)))
    }

    fn recycle(&mut self, _packed: Vec<u8>) {}
}

/// Begins a scan that reads on the session's own thread, and so is deterministic.
pub fn scan_inline(
    source: Source,
    _database: StoredDatabase,
    chunk_bytes: usize,
) -> Result<Box<dyn Scan>, StoreError> {
    Ok(Box::new(InlineScan {
        source,
        chunk_bytes,
    }))
}

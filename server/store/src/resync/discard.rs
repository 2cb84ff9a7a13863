//! Discards a database, by a full resync to an empty state.

use super::Mode;
use super::full_resync::FullResync;
use super::source::Chunk;
use crate::database::{Database, OriginMap, Retention};
use crate::error::StoreError;
use crate::hash::SHARDS;
use std::sync::Arc;
use tandem_merge::{History, SparseVector, VersionVector};

impl Database {
    /// Removes the data, the history and the log of a database that is not a writer. After a crash, it has either all
    /// or none of its data. Links have to repeat their handshakes, which described the old state.
    pub fn discard(self: &Arc<Self>) -> Result<(), StoreError> {
        let (nothing, no_origins) = (History::new(), OriginMap::default());
        let mut empty = FullResync::begin(self, Mode::Replace, &nothing, &no_origins, 0)?;
        let width = u64::MAX / SHARDS as u64;
        for first in (0..SHARDS as u64).map(|shard| shard * (width + 1)) {
            let (last, vv) = (first + width, SparseVector::from(&VersionVector::new()));
            empty.chunk(Chunk { first, last, vv }, Vec::new())?;
        }
        empty.end_scan()?;
        empty.switch()?;
        self.begin_segment();
        self.sync()?;
        self.checkpoint()?;
        self.purge(u64::MAX, Retention::default()).map(drop)
    }
}

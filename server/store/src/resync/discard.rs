//! Discards a database, by a full resync to an empty state.

use super::Mode;
use super::full_resync::FullResync;
use super::source::Chunk;
use crate::database::{Database, OriginMap, Retention};
use crate::error::StoreError;
use crate::lsn::Lsn;
use std::sync::Arc;
use tandem_merge::History;

impl Database {
    /// Removes the data, the history and the log of a database that is not a writer. After a crash, it has either all
    /// or none of its data. Links have to repeat their handshakes, which described the old state.
    pub fn discard(self: &Arc<Self>) -> Result<(), StoreError> {
        drop(self.release_remnant());
        let (nothing, no_origins) = (History::new(), OriginMap::default());
        let mut empty = FullResync::begin(self, Mode::Replace, &nothing, &no_origins, 0)?;
        for chunk in Chunk::of_nothing() {
            empty.chunk(chunk, Vec::new())?;
        }
        empty.end_scan()?;
        empty.switch()?;
        self.begin_segment();
        self.sync()?;
        self.checkpoint()?;
        self.purge(Lsn::MAX, Retention::default()).map(drop)
    }
}

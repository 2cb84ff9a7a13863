//! Makes the log durable, and writes down how far it is.

use super::Database;
use crate::error::StoreError;
use crate::lsn::Lsn;
use crate::sync_point::SyncPoint;
use std::io;

impl Database {
    /// Whether [`sync`](Self::sync) has nothing to do.
    pub(crate) fn is_synced(&self) -> bool {
        // Before the commit lock: a write of the sync point must not hold up writers.
        let noted = self.synced.lock().lsn();
        let head = self.commit.lock().head();
        self.log.synced() >= head && noted == head
    }

    /// Makes everything appended so far durable, in a round of the ring. Returns the durable LSN.
    pub fn make_durable(&self) -> Result<Lsn, StoreError> {
        let Some(ring) = self.ring.get() else {
            return self.sync();
        };
        // If the disk is full, only the part that was written becomes durable.
        drop(self.flush_all());
        if self.log.durable() < self.log.written() {
            ring.commit();
        }
        self.log.check_intact()?;
        Ok(self.log.durable())
    }

    /// Syncs everything appended so far in the log's own files, and updates the `SYNCED` file. Returns its end.
    pub fn sync(&self) -> Result<Lsn, StoreError> {
        if self.is_synced() {
            return Ok(self.log.synced());
        }
        let point = {
            let commit = self.commit.lock();
            let head = commit.head();
            SyncPoint {
                lsn: head,
                serve_from: self.serve_from(),
                origins: commit.history.origins.clone(),
                vv: commit.history.vv.clone(),
            }
        };
        // If the disk is full, only the part that was written becomes durable.
        drop(self.flush(point.lsn));
        let durable = self.log.sync()?;
        if durable >= point.lsn {
            self.synced.lock().put(&point);
        }
        Ok(durable)
    }

    /// Syncs the log and appends a final sync point. This is the last step of a clean shutdown.
    pub fn seal(&self) -> Result<(), StoreError> {
        self.flush_all()?;
        self.log.sync()?;
        self.commit.lock().frame.seal(self.log.synced());
        self.flush_all()?;
        self.sync()?;
        Ok(())
    }

    /// Syncs the `SYNCED` file if the writes have paused. After a power loss, it then shows a log that has lost its end.
    /// To be called about once a second.
    pub fn settle_sync_point(&self) -> io::Result<()> {
        // The lock is released first, because a sync of the log needs it.
        let settled = self.synced.lock().take_settled();
        let Some(path) = settled else {
            return Ok(());
        };
        self.disk.open(&path)?.sync()?;
        path.parent()
            .map_or(Ok(()), |it| self.disk.sync_directory(it))
    }
}

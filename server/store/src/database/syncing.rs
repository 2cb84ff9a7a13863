//! Makes the log durable, and writes down how far it is.

use super::Database;
use crate::error::StoreError;
use crate::lsn::Lsn;
use crate::sync_point::SyncPoint;
use std::io;

impl Database {
    /// Syncs everything appended so far, and updates the `SYNCED` file. Returns the durable LSN.
    pub fn sync(&self) -> Result<Lsn, StoreError> {
        // Before the commit lock: a write of the sync point must not hold up writers.
        let synced = self.synced.lock().lsn();
        let point = {
            let commit = self.commit.lock();
            let head = commit.head();
            if self.log.durable() >= head && synced == head {
                return Ok(head);
            }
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
        self.commit.lock().frame.seal(self.log.durable());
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

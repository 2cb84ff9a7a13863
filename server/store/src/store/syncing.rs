//! Makes the logs of all databases durable.

use super::Store;
use crate::database::Database;
use crate::error::StoreError;
use crate::log::LogError;
use std::time::Instant;

impl Store {
    /// Makes all records so far durable, with one sync.
    pub fn make_durable(&self) -> Result<(), StoreError> {
        let mut heads = Vec::new();
        for database in self.opened() {
            let head = database.commit().head();
            database.begin_flush(head)?;
            heads.push((database, head));
        }
        self.ring.commit();
        let lacking = heads.iter().find(|(it, head)| it.log.durable() < *head);
        lacking.map_or(Ok(()), |(database, _)| {
            Err(database.log.check().err().unwrap_or(LogError::Full).into())
        })
    }

    /// Syncs the files of the logs that are due, several at a time. Returns whether there were any. A log that fails
    /// reports that itself.
    pub fn sync_logs(&self, is_due: impl Fn(&Database) -> bool) -> bool {
        let due = self.all().filter(|it| is_due(it) && !it.is_synced());
        let due: Vec<_> = due.collect();
        let synced = self.crew.map(&due, |it| it.sync().is_ok());
        synced.contains(&true)
    }

    /// Returns when the last sync of any log's files has ended.
    pub fn last_sync(&self) -> Option<Instant> {
        self.all().filter_map(|it| it.log.timing().last_end()).max()
    }

    /// Ends a clean shutdown: [seals](Database::seal) all logs, and removes the ring. Returns the first failure.
    pub fn seal(&self) -> Result<(), StoreError> {
        let all: Vec<_> = self.all().collect();
        let sealed = self.crew.map(&all, |it| it.seal());
        let closed = self.ring.close().map_err(StoreError::io("remove the ring"));
        sealed.into_iter().chain([closed]).collect()
    }
}

//! The last writes of a connection. Its replies wait until the log contains them.

use smallvec::SmallVec;
use tandem_merge::Dot;
use tandem_store::{Receipt, Store};

/// The last write of a connection to one database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Write {
    pub database: u32,
    /// Identifies the record.
    pub dot: Dot,
    /// LSN of the end of the record.
    pub lsn: u64,
}

impl Write {
    /// Creates the entry for a local write.
    #[inline]
    pub fn new(database: u32, receipt: &Receipt) -> Self {
        Self {
            database,
            dot: receipt.dot,
            lsn: receipt.lsn,
        }
    }
}

/// Condition for sending the reply to a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// The log was written to the kernel (`appendfsync everysec`, `no`).
    Written,
    /// The log was synced (`appendfsync always`).
    Durable,
}

/// State of the writes that unsent replies depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteStatus {
    /// All of them are written or synced, as required.
    Saved,
    /// Some of them are not written or synced yet.
    Pending,
    /// The log of some of them has failed.
    Lost,
}

/// Last write of a connection to each of its databases.
#[derive(Debug, Clone, Default)]
pub struct Writes {
    last: SmallVec<[Write; 1]>,
    /// Whether an unsent reply depends on any of them.
    has_unsent: bool,
}

impl Writes {
    /// Records a write. Its reply is sent when the log contains it.
    #[inline]
    pub fn note(&mut self, database: u32, receipt: &Receipt) {
        self.add(Write::new(database, receipt));
    }

    /// Records a write that another thread made for this connection.
    #[inline]
    pub fn add(&mut self, write: Write) {
        self.has_unsent = true;
        let mut last = self.last.iter_mut();
        match last.find(|one| one.database == write.database) {
            Some(one) => *one = write,
            None => self.last.push(write),
        }
    }

    /// Returns the last write to each database; empty if there is none.
    pub fn last(&self) -> &[Write] {
        &self.last
    }

    /// Whether an unsent reply depends on a write.
    #[inline]
    pub fn has_unsent(&self) -> bool {
        self.has_unsent
    }

    /// Returns whether replies can be sent. Costs one comparison if nothing was written.
    #[inline]
    pub fn progress(&mut self, store: &Store, durability: Durability) -> WriteStatus {
        if !self.has_unsent {
            return WriteStatus::Saved;
        }
        for write in &self.last {
            let Some(database) = store.get(write.database) else {
                continue;
            };
            let saved = match durability {
                Durability::Written => database.log.written(),
                Durability::Durable => database.log.durable(),
            };
            if saved < write.lsn {
                return if database.log.is_poisoned() {
                    WriteStatus::Lost
                } else {
                    WriteStatus::Pending
                };
            }
        }
        self.has_unsent = false;
        WriteStatus::Saved
    }
}

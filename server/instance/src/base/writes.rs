//! The last writes of a connection. Its replies wait until the log contains them.

use smallvec::SmallVec;
use tandem_merge::Dot;
use tandem_proto::StoredDatabase;
use tandem_store::{Lsn, Receipt, Store};

/// The last write of a connection to one database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Write {
    pub database: StoredDatabase,
    /// Identifies the record.
    pub dot: Dot,
    /// LSN of the end of the record.
    pub lsn: Lsn,
}

impl Write {
    /// Creates the entry for a local write.
    #[inline]
    pub fn new(database: StoredDatabase, receipt: &Receipt) -> Self {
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
    /// Some of them wait for space on the volume.
    Stuck,
    /// The log of some of them has failed.
    Lost,
}

/// Last write of a connection to each of its databases.
#[derive(Debug, Clone, Default)]
pub struct Writes {
    /// Sorted by database.
    last: SmallVec<Write, 1>,
    /// The [bits](bit_of) of the databases on whose write an unsent reply depends.
    unsent: u64,
    /// The ends of other connections' writes on which such a reply depends.
    followed: SmallVec<(StoredDatabase, Lsn), 1>,
}

/// Returns the bit of a database, which it may share with others.
#[inline]
fn bit_of(database: StoredDatabase) -> u64 {
    1 << (database.0 % u64::BITS)
}

impl Writes {
    /// Records a write. Its reply is sent when the log contains it.
    #[inline]
    pub fn note(&mut self, database: StoredDatabase, receipt: &Receipt) {
        self.add(Write::new(database, receipt));
    }

    /// Records a write that another thread made for this connection.
    #[inline]
    pub fn add(&mut self, write: Write) {
        self.unsent |= bit_of(write.database);
        // The partitions of a shard are mostly consecutive.
        let first = self.last.first().map_or(0, |one| one.database.0);
        let likely = write.database.0.wrapping_sub(first) as usize;
        let found = match self.last.get(likely) {
            Some(one) if one.database == write.database => Ok(likely),
            _ => (self.last).binary_search_by_key(&write.database, |one| one.database),
        };
        match found {
            Ok(at) => self.last[at] = write,
            Err(at) => self.last.insert(at, write),
        }
    }

    /// Makes the replies so far wait for the writes of other connections, up to this LSN.
    #[inline]
    pub fn follow(&mut self, database: StoredDatabase, lsn: Lsn) {
        match self.followed.last_mut() {
            Some((last, end)) if *last == database => *end = lsn,
            _ => self.followed.push((database, lsn)),
        }
    }

    /// Forgets the writes to some databases.
    pub fn forget(&mut self, is_gone: impl Fn(StoredDatabase) -> bool) {
        self.last.retain(|write| !is_gone(write.database));
    }

    /// Returns the last write to each database; empty if there is none.
    pub fn last(&self) -> &[Write] {
        &self.last
    }

    /// Notes that no reply will be sent for the writes so far.
    pub fn give_up(&mut self) {
        self.unsent = 0;
        self.followed.clear();
    }

    /// Whether an unsent reply depends on a write.
    #[inline]
    pub fn has_unsent(&self) -> bool {
        self.unsent != 0
    }

    /// Returns whether replies can be sent. Costs two comparisons if nothing was written.
    #[inline]
    pub fn progress(&mut self, store: &Store, durability: Durability) -> WriteStatus {
        if self.unsent == 0 && self.followed.is_empty() {
            return WriteStatus::Saved;
        }
        let is_unsent = |write: &&Write| self.unsent & bit_of(write.database) != 0;
        let own = self
            .last
            .iter()
            .filter(is_unsent)
            .map(|it| (it.database, it.lsn));
        for (number, lsn) in own.chain(self.followed.iter().copied()) {
            let Some(database) = store.get(number) else {
                continue;
            };
            let saved = match durability {
                Durability::Written => database.log.written(),
                Durability::Durable => database.log.durable(),
            };
            if saved < lsn {
                return if database.log.is_poisoned() {
                    WriteStatus::Lost
                } else if database.log.check().is_err() {
                    WriteStatus::Stuck
                } else {
                    WriteStatus::Pending
                };
            }
        }
        self.unsent = 0;
        self.followed.clear();
        WriteStatus::Saved
    }
}

//! The condition for sending replies that show data.

use super::state::Quorum;
use crate::Rule;
use tandem_proto::StoredDatabase;
use tandem_store::{Lsn, Store};

/// The log positions and the time that pending replies depend on.
#[derive(Debug, Clone)]
pub struct Barrier {
    generation: u64,
    at_ms: u64,
    /// Each database with uncommitted records: its number, and the LSN of its last record.
    uncommitted: Vec<(StoredDatabase, Lsn)>,
}

/// Whether replies can pass a barrier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Passage {
    /// A majority has the data, and no later leader existed when the barrier was set.
    Open,
    /// That is not known yet.
    Pending,
    /// It can never be known, because the instance has lost its role or discarded data.
    Void,
}

impl Barrier {
    /// Sets a barrier after commands have run. `generation` is that of the quorum before the first of them began.
    pub fn new(store: &Store, generation: u64, now_ms: u64) -> Self {
        let mut uncommitted = Vec::new();
        for database in store.opened() {
            // No client has seen a partition that is arriving, and the writes to one that has left are committed.
            if !database.place().is_written() {
                continue;
            }
            let lsn = database.last_record();
            if database.committed() < lsn {
                uncommitted.push((database.number, lsn));
            }
        }
        Self {
            generation,
            at_ms: now_ms,
            uncommitted,
        }
    }

    /// Sets a barrier for replies that show only committed data. They still need the lease.
    pub fn of_lease(generation: u64, now_ms: u64) -> Self {
        Self {
            generation,
            at_ms: now_ms,
            uncommitted: Vec::new(),
        }
    }

    /// Returns the time at which the barrier was set.
    pub fn at_ms(&self) -> u64 {
        self.at_ms
    }

    /// Checks the barrier. The lease has to cover the moment of the barrier, not the present one.
    pub fn passage(&self, quorum: &Quorum, store: &Store) -> Passage {
        let is_committed = |(number, lsn): &(StoredDatabase, Lsn)| {
            store.get(*number).is_some_and(|it| it.committed() >= *lsn)
        };
        let is_open = (self.uncommitted.iter().all(is_committed) || quorum.omits(Rule::Commit))
            && (quorum.lease().covers(self.at_ms) || quorum.omits(Rule::Lease));
        // Read last: the values above belong to the generation only if it has not changed since.
        if quorum.generation() != self.generation {
            Passage::Void
        } else if is_open {
            Passage::Open
        } else {
            Passage::Pending
        }
    }
}

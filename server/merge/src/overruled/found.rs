//! A bounded list of the conflicts in one record, or in one step of a full resync.

use tandem_proto::StoredDatabase;
use tandem_proto::conflict::{Conflict, EXCERPT_BYTES_MAX};
use tandem_proto::status::SYSTEM_DATABASE;

/// Memory that the conflicts may use, in bytes. It is enough for more than 10,000 with short names.
const BYTES_MAX: usize = 8 << 20;
/// Upper bound for the size of a conflict without its key and field.
const CONFLICT_BYTES: usize = size_of::<Conflict>() + 2 * EXCERPT_BYTES_MAX;

/// The conflicts that were found in a database. A write that loses to several others can appear once for each.
#[derive(Debug, Clone, Default)]
pub struct Found {
    /// The stored number of the database.
    pub database: StoredDatabase,
    /// The conflicts, oldest first.
    pub conflicts: Vec<Conflict>,
    /// Number of further conflicts, for which there was no room.
    pub excess: u64,
    bytes: usize,
}

impl Found {
    /// Creates an empty list, without allocating.
    #[inline]
    pub fn new(database: StoredDatabase) -> Self {
        Self {
            database,
            ..Self::default()
        }
    }

    /// Adds the conflict that `describe` returns, if there is room. The system database has secrets, and is ignored.
    pub(super) fn add(&mut self, name_bytes: usize, describe: impl FnOnce() -> Conflict) {
        if self.database == SYSTEM_DATABASE {
            return;
        }
        let bytes = self.bytes + name_bytes + CONFLICT_BYTES;
        if bytes > BYTES_MAX {
            self.excess += 1;
            return;
        }
        self.bytes = bytes;
        self.conflicts.push(describe());
    }
}

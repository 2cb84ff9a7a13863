//! Passes the conflicts of a database to the journal of its instance.
//!
//! The system database is left out, because its values include hashes of passwords.

use super::Database;
use tandem_proto::conflict::Conflict;
use tandem_proto::status::SYSTEM_DATABASE;

impl Database {
    /// Records overruled writes, except for those that are known. May be called with stripes locked.
    pub fn note_conflicts(&self, found: Vec<Conflict>) {
        if self.number != SYSTEM_DATABASE {
            self.options.conflicts.note(found);
        }
    }
}

//! Tracks the records sent to other groups. No group can have extended the TTL of a key that it never received, so
//! such a key is removed as soon as it expires (merge-model.md, rule 11).

use super::Database;
use std::sync::Arc;

/// A guard that marks a database as being sent to another group.
#[derive(Debug)]
pub struct Sending(Arc<Database>);

impl Sending {
    /// Creates the guard. Must be called before anything is sent.
    pub fn begin(database: &Arc<Database>) -> Self {
        let mut count = database.sendings.lock();
        *count += 1;
        database.note_unsent(*count);
        Self(Arc::clone(database))
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        let mut count = self.0.sendings.lock();
        *count -= 1;
        self.0.note_unsent(*count);
    }
}

impl Database {
    /// Updates the stripes after the local origin has changed or the stripes were replaced.
    pub(crate) fn renew_unsent(&self) {
        let count = self.sendings.lock();
        self.note_unsent(*count);
    }

    /// While no link is sending, new writes are known only to this group.
    fn note_unsent(&self, sendings: usize) {
        let unsent = {
            let commit = self.commit.lock();
            commit.own.map(|own| (own, commit.own_sequence))
        };
        self.cells.set_unsent(unsent.filter(|_| sendings == 0));
    }
}

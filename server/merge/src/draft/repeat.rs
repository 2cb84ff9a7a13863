//! Writes that change nothing for clients, but have to survive a concurrent removal.

use super::Draft;

impl Draft<'_> {
    /// Runs writes that repeat what their keys already have, if they can meet concurrent ones. They do not count as
    /// [changes](Self::changes). Returns `None` if they were not needed.
    pub fn repeat<T>(&mut self, write: impl FnOnce(&mut Self) -> T) -> Option<T> {
        if !self.concurrency.records_repeated_writes() {
            return None;
        }
        let before = self.changes();
        let result = write(self);
        self.repeats = self.changes - before;
        Some(result)
    }

    /// Whether there are writes, and all of them are repeats.
    pub fn has_only_repeats(&self) -> bool {
        self.repeats > 0 && self.changes() == 0
    }
}

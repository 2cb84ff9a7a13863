//! What the local origin may write: the strings that it owns, and generations (merge-model.md, rules 18 and 24).

use super::Database;
use std::sync::atomic::Ordering;
use tandem_merge::origin::Heir;

impl Database {
    /// Whether a record has asked to take over a string since the last call. Its writer waits for a local record.
    pub fn take_owed_confirmation(&self) -> bool {
        self.owes_confirmation.swap(false, Ordering::AcqRel)
    }

    /// Whether local writes may name generations (merge-model.md, rule 24).
    #[inline]
    pub fn admits_generations(&self) -> bool {
        self.admits_generations.load(Ordering::Acquire)
    }

    /// Lets local writes name generations. The log must have the [mark](crate::mark::Mark::Level) that allows it.
    pub fn admit_generations(&self) {
        self.commit.lock().history.origins.admit_generations();
        self.share_origins();
        self.admits_generations.store(true, Ordering::Release);
    }

    /// Makes the local origin the heir of its group, or updates the members that it knows.
    pub fn set_heir(&self, heir: Heir) {
        let has_changed = self.commit.lock().history.origins.set_heir(heir);
        if has_changed {
            self.share_origins();
        }
    }
}

//! Passes the ownership of strings from one origin to another (merge-model.md, rule 18).

use super::Database;
use std::sync::atomic::Ordering;
use tandem_merge::origin::Heir;

impl Database {
    /// Whether a record has asked to take over a string since the last call. Its writer waits for a local record.
    pub fn take_owed_confirmation(&self) -> bool {
        self.owes_confirmation.swap(false, Ordering::AcqRel)
    }

    /// Makes the local origin the heir of its group, or updates the members that it knows.
    pub fn set_heir(&self, heir: Heir) {
        let has_changed = self.commit.lock().history.origins.set_heir(heir);
        if has_changed {
            self.share_origins();
        }
    }
}

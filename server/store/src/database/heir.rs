//! Tells drafts which strings the local origin has inherited (merge-model.md, rule 18).

use super::Database;
use tandem_merge::origin::Heir;

impl Database {
    /// Makes the local origin the heir of its group, or updates the members that it knows.
    pub fn set_heir(&self, heir: Heir) {
        let has_changed = self.commit.lock().history.origins.set_heir(heir);
        if has_changed {
            self.share_origins();
        }
    }
}

//! Knows whether a replica that began without data has received what its primary had then.
//!
//! Such a replica may read the log from its beginning. On the way it has a part of the keys, and values that were
//! replaced long ago.

use crate::base::machine::now;
use crate::first_copy_state::Goal;
use crate::held::holds_all;
use crate::identity::StoredRole;
use crate::state::Instance;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tandem_link::Frontier;
use tandem_link::freshness::Scope;
use tandem_link::message::{Verdict, Welcome};

impl Instance {
    fn is_blank(&self) -> bool {
        (self.store.selectable()).all(|it| it.commit().history.vv.is_empty())
    }

    /// Takes the welcome of the primary. Must precede the records that follow it. Blocks.
    pub fn await_first_copy(&self, welcome: &Welcome) {
        let sent = welcome.databases.iter();
        let records: Vec<_> = sent
            .filter(|it| !it.vv.is_empty() && !matches!(it.verdict, Verdict::Refused(_)))
            .map(|it| (it.number, Frontier::new(&it.vv, &it.origins)))
            .collect();
        let begins = !records.is_empty() && self.is_blank();
        let mut goal = self.first_copy.goal.lock();
        let begun_ms = goal.as_ref().map(|it| it.begun_ms);
        if let Some(begun_ms) = begun_ms.or(begins.then(|| now().uptime_ms)) {
            let records = Some(records);
            *goal = Some(Goal { records, begun_ms });
            self.first_copy.is_begun.store(true, Ordering::Release);
        }
        drop(goal);
        self.first_copy.is_welcomed.store(true, Ordering::Release);
        if begins {
            self.store_first_copy(true);
        }
    }

    fn store_first_copy(&self, is_unfinished: bool) {
        // Failures of the disk are reported elsewhere.
        if let Err(error) = self.update(|meta| meta.unfinished_copy = is_unfinished) {
            tracing::debug!(%error, "failed to store the state of the first copy");
        }
    }

    /// Whether this is a new replica without all its data. A replica of its own would take that part for the whole.
    pub fn awaits_first_copy(&self) -> bool {
        let is_welcomed = self.first_copy.is_welcomed.load(Ordering::Acquire);
        (!is_welcomed && self.meta().role == StoredRole::Replica && self.is_blank())
            || self.time_in_first_copy().is_some()
    }

    /// Returns for how long this replica has been receiving its first copy, if that is not complete.
    pub fn time_in_first_copy(&self) -> Option<Duration> {
        let goal = self.first_copy.goal.lock().clone()?;
        let meta = self.meta();
        let now = now();
        let elapsed_ms = now.since(goal.begun_ms);
        // The primary may have dropped some of those records, as it does with a partition that has left.
        let age_ms = (self.freshness).with_table(|it| it.age_ms(Scope::All, meta.server_id, now));
        let is_complete = goal.records.is_some_and(|it| holds_all(&self.store, &it))
            || age_ms.is_some_and(|it| it < elapsed_ms);
        (meta.role == StoredRole::Replica && !is_complete)
            .then(|| Duration::from_millis(elapsed_ms))
    }

    /// Forgets the goal if it is reached. Blocks.
    pub fn review_first_copy(&self) {
        if self.time_in_first_copy().is_none() {
            let mut goal = self.first_copy.goal.lock();
            *goal = None;
            self.first_copy.is_begun.store(false, Ordering::Release);
            drop(goal);
            self.store_first_copy(false);
        }
    }
}

//! Knows whether a replica that began without data has received what its primary had then.
//!
//! Such a replica may read the log from its beginning. On the way it has a part of the keys, and values that were
//! replaced long ago.

use crate::base::machine::now;
use crate::first_copy_state::Goal;
use crate::identity::StoredRole;
use crate::state::Instance;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tandem_link::Frontier;
use tandem_link::freshness::Scope;
use tandem_link::message::{Verdict, Welcome};
use tandem_proto::StoredDatabase;

impl Instance {
    /// Takes the welcome of the primary. Must precede the records that follow it.
    pub fn await_first_copy(&self, welcome: &Welcome) {
        let is_blank = (self.store.selectable()).all(|it| it.commit().history.vv.is_empty());
        let sent = welcome.databases.iter();
        let records = sent
            .filter(|it| !matches!(it.verdict, Verdict::Refused(_)))
            .map(|it| (it.number, Frontier::new(&it.vv, &it.origins)))
            .collect();
        let mut goal = self.first_copy.goal.lock();
        let begun_ms = goal.as_ref().map(|it| it.begun_ms);
        if let Some(begun_ms) = begun_ms.or(is_blank.then(|| now().uptime_ms)) {
            *goal = Some(Goal { records, begun_ms });
            self.first_copy.is_begun.store(true, Ordering::Release);
        }
    }

    /// Returns for how long this replica has been receiving its first copy, if that is not complete.
    pub fn time_in_first_copy(&self) -> Option<Duration> {
        let goal = self.first_copy.goal.lock().clone()?;
        let (meta, now) = (self.meta(), now());
        let elapsed_ms = now.since(goal.begun_ms);
        let holds = |(number, records): &(StoredDatabase, Frontier)| {
            let held = self.store.get(*number).map(|it| Frontier::of(it));
            held.unwrap_or_default().lacks(records) == 0
        };
        // The primary may have dropped some of those records, as it does with a partition that has left.
        let age_ms = (self.freshness).with_table(|it| it.age_ms(Scope::All, meta.server_id, now));
        let is_complete =
            goal.records.iter().all(holds) || age_ms.is_some_and(|it| it < elapsed_ms);
        (meta.role == StoredRole::Replica && !is_complete)
            .then(|| Duration::from_millis(elapsed_ms))
    }

    /// Forgets the goal if it is reached.
    pub fn review_first_copy(&self) {
        if self.time_in_first_copy().is_none() {
            let mut goal = self.first_copy.goal.lock();
            *goal = None;
            self.first_copy.is_begun.store(false, Ordering::Release);
        }
    }
}

//! The other groups whose writes arrive here, and how far this instance is behind each.

use crate::base::machine::now;
use crate::state::Instance;
use std::collections::BTreeMap;
use tandem_link::freshness::Scope;
use tandem_merge::stamp::ms_of;
use tandem_proto::ServerId;
use tandem_proto::status::sites::GroupLag;

impl Instance {
    /// Returns the age of the latest moment up to which a database holds all writes of a group. Without a report, as
    /// after a restart, that is the time of the group's last record.
    pub fn lag_behind(&self, scope: Scope, group: ServerId) -> Option<u64> {
        let reported = self
            .freshness
            .with_table(|it| it.age_ms(scope, group, now()));
        reported.or_else(|| {
            let databases = self.store.selectable();
            let stamps = databases
                .filter(|it| scope.includes(Scope::Database(it.number)))
                .map(|it| it.commit().history.latest_stamp(|it| it == group));
            let latest = stamps.max().filter(|it| *it > 0)?;
            Some(now().wall_ms.saturating_sub(ms_of(latest)))
        })
    }

    /// Returns the other groups of this cluster, and those that write to each database that receives from another one.
    pub fn other_writers(&self) -> Vec<(Scope, Vec<ServerId>)> {
        let mut local = self.meta.read().members.clone();
        let own = self.meta.read().server_id;
        local.retain(|it| *it != own);
        let mut all = vec![(Scope::All, local)];
        let catalog = self.catalog.known();
        for number in catalog.receiving().filter(|it| self.shards.shows(*it)) {
            let remote = catalog.remote_members(number);
            all.push((Scope::Database(number), Vec::from_iter(remote)));
        }
        all.retain(|(_, groups)| !groups.is_empty());
        all
    }

    /// Returns the lag behind each of those groups, in the database in which it is largest.
    pub fn group_lags(&self) -> Vec<GroupLag> {
        let mut largest: BTreeMap<ServerId, Option<u64>> = BTreeMap::new();
        for (scope, groups) in self.other_writers() {
            for group in groups {
                let lag_ms = largest.entry(group).or_default();
                *lag_ms = self.lag_behind(scope, group).max(*lag_ms);
            }
        }
        let describe = |(server_id, lag_ms)| GroupLag { server_id, lag_ms };
        largest.into_iter().map(describe).collect()
    }
}

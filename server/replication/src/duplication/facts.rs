//! Collects facts from this instance, other shards and other clusters, and runs commands on them.

use super::gateway::{Gateway, ShardReport};
use std::collections::BTreeMap;
use std::sync::Arc;
use tandem_instance::base::machine::now;
use tandem_instance::base::random::random_u64;
use tandem_link::Frontier;
use tandem_link::duplication::{
    Command, CommandError, Comparison, Facts, Holding, Holdings, Pace, Sharding,
};
use tandem_link::shards::Layout;
use tandem_proto::{ShardId, StoredDatabase};
use tandem_store::{Database, SYSTEM, StoreError};

/// Age of the last report above which commands treat a cluster as disconnected.
const REPORT_AGE_MAX_MS: u64 = 2_000;
/// Lag above which a switchover is refused. Clients would have no writer for about that long.
const SWITCHOVER_LAG_MAX_MS: u64 = 2_000;

impl Gateway {
    /// Runs a `DUP` command and syncs its change. Blocks.
    pub fn execute(
        &self,
        command: Command,
    ) -> Result<Result<Option<u64>, CommandError>, StoreError> {
        let instance = &self.shared.instance;
        let _no_swap = instance.swapping.lock();
        // The records of a swap would renumber the databases of the other cluster.
        if command.connects() && instance.store.numberings().current().has_swapped() {
            let text = "a data set in which SWAPDB has run cannot be duplicated; restore a backup into a new one";
            return Ok(Err(CommandError::Invalid(text.to_owned())));
        }
        // A switchover must not rely on the report of a gateway or shard that has just stopped answering.
        let facts = self.recent_facts(REPORT_AGE_MAX_MS);
        let result = self.change(|catalog| catalog.execute(command, &facts))?;
        if let Some(system) = self.shared.instance.store.get(SYSTEM) {
            system.make_durable()?;
        }
        Ok(result)
    }

    pub(super) fn facts(&self) -> Facts {
        self.recent_facts(u64::MAX)
    }

    /// Like [`Self::facts`], but a cluster or shard whose last report is older counts as not connected.
    fn recent_facts(&self, age_max_ms: u64) -> Facts {
        let (instance, meta) = (&self.shared.instance, self.shared.instance.meta());
        let pace = {
            let config = instance.config.read();
            Pace {
                records: config.write_throttling.lowest(),
                bytes: config.write_throttling_by_size.lowest(),
            }
        };
        let lagging = {
            let sessions = self.sessions.lock();
            let behind = sessions
                .iter()
                .filter(|(_, all)| all.lag_ms() > SWITCHOVER_LAG_MAX_MS);
            behind.map(|(id, _)| *id).collect()
        };
        let mut facts = Facts {
            now_ms: now().wall_ms,
            nonce: random_u64(),
            server_id: meta.server_id,
            groups: meta.groups(),
            pace,
            database_count: instance.store.count(),
            remotes: self.remote_holdings(age_max_ms),
            lagging,
            ..Facts::default()
        };
        if instance.shards.is_enabled() {
            let layout = instance.shards.layout();
            let sharding = layout.map(|it| self.add_shards(&mut facts, &it, age_max_ms));
            facts.sharding = Some(sharding.unwrap_or_default());
        } else {
            let all = instance.store.selectable();
            facts.own = all.map(|it| (it.number, self.holding(it))).collect();
        }
        facts
    }

    /// Returns the last report of each connected cluster.
    pub(super) fn remote_holdings(&self, age_max_ms: u64) -> BTreeMap<String, Holdings> {
        let contacts = self.contacts.lock();
        let reports = contacts.iter().filter_map(|(name, contact)| {
            Some((name.clone(), Holdings::clone(&*contact.report(age_max_ms)?)))
        });
        reports.collect()
    }

    fn holding(&self, database: &Arc<Database>) -> Holding {
        let (reservations, instance) = (&self.shared.endpoint.reservations, &self.shared.instance);
        Holding {
            durable: reservations.held_by_group(database, instance.is_writable(), now()),
            applied: Frontier::of(database),
            has_keys: database.cells.reported_counts().keys > 0,
            comparisons: self.comparisons_of(database.number),
        }
    }

    fn comparisons_of(&self, database: StoredDatabase) -> Vec<Comparison> {
        let all = self.comparisons.lock();
        all.get(&database).cloned().unwrap_or_default()
    }

    /// Returns the groups and the partitions of the local shard.
    pub(super) fn local_report(&self) -> ShardReport {
        let instance = &self.shared.instance;
        let stay = |number| instance.shards.layout()?.stay(number);
        let partition = |number| {
            let before = stay(number).filter(|it| it.is_served)?;
            let holding = instance.store.get(number).map(|it| self.holding(it));
            let holding = holding.unwrap_or_else(|| Holding {
                comparisons: self.comparisons_of(number),
                ..Holding::default()
            });
            // Records that arrive after the partition has left do not reach its new shard.
            let entry = (number, (before.moves, holding));
            (stay(number) == Some(before)).then_some(entry)
        };
        let catalog = instance.catalog.known();
        let group = |id| (id, catalog.groups.get(&id).cloned().unwrap_or_default());
        ShardReport {
            groups: instance.meta().groups().into_iter().map(group).collect(),
            partitions: StoredDatabase::all(instance.store.count())
                .filter_map(partition)
                .collect(),
            ..ShardReport::default()
        }
    }

    /// Adds the groups and the partitions of all shards that report here.
    fn add_shards(&self, facts: &mut Facts, layout: &Layout, age_max_ms: u64) -> Sharding {
        let (own, map) = (layout.assignment.shard, &layout.assignment.map);
        let mut sharding = Sharding {
            id: map.id.clone(),
            ..Sharding::default()
        };
        let mut reports = vec![(own, Arc::new(self.local_report()))];
        for shard in map
            .shards
            .keys()
            .filter(|it| own == ShardId::FIRST && **it != own)
        {
            let mut contacts = self.shards.lock();
            let contact = contacts.entry(*shard).or_default();
            if let Some(report) = contact.report(age_max_ms) {
                sharding.reports.extend(report.groups.clone());
                reports.push((*shard, report));
            } else {
                let absence = || format!("shard {shard} is not connected to the gateway");
                sharding.absence.get_or_insert_with(absence);
            }
        }
        let mut latest = BTreeMap::new();
        for (shard, report) in &reports {
            facts.groups.extend(report.groups.keys());
            let masters = report.groups.keys().copied().collect();
            sharding.masters.insert(*shard, masters);
            for (number, (moves, holding)) in &report.partitions {
                // The report of the shard that a partition has just left can still list it.
                let known = latest.entry(*number).or_insert(*moves);
                if *moves >= *known {
                    *known = *moves;
                    sharding.owners.insert(*number, *shard);
                    facts.own.insert(*number, holding.clone());
                }
            }
        }
        sharding
    }
}

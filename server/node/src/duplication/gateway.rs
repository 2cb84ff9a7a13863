//! State that the tasks of the gateway share.

use crate::base::live::LiveSet;
use crate::base::machine::{now, uptime_ms};
use crate::base::random::random_u64;
use crate::replication::shared::Shared;
use crate::replication::upstream::Upstream;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use tandem_link::duplication::{
    Backlog, Catalog, Command, CommandError, Facts, Flow, Holding, Holdings, Pace, Remote,
};
use tandem_link::source::Receiver;
use tandem_link::{Frontier, FullMode};
use tandem_proto::status::duplication::Traffic;
use tandem_store::{Database, SYSTEM, StoreError};
use tokio::sync::watch;

/// Largest number of samples from which the lag of a duplication is computed.
const SAMPLES_MAX: usize = 256;
/// Age of the last report above which commands treat a cluster as disconnected.
const REPORT_AGE_MAX_MS: u64 = 2_000;
/// Lag above which a switchover is refused. Clients would have no writer for about that long.
const SWITCHOVER_LAG_MAX_MS: u64 = 2_000;

/// The duplications of an instance. It has connections only while it is the gateway of its cluster.
#[derive(Debug)]
pub(crate) struct Gateway {
    pub(super) shared: Arc<Shared>,
    /// Name of the deployment, if an operator runs this instance.
    pub(super) deployment: Option<String>,
    pub(super) plan: watch::Sender<Plan>,
    /// By name of the cluster.
    pub(super) contacts: Mutex<BTreeMap<String, Contact>>,
    /// By id of the duplication.
    pub(super) sessions: Mutex<BTreeMap<u64, Sessions>>,
}

/// The connections that should exist. A connection ends when the plan no longer allows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// Name of this cluster.
    pub(super) name: String,
    pub(super) remotes: BTreeMap<String, Remote>,
    pub(super) flows: BTreeSet<Flow>,
    /// Versions of the summaries, so that a change is reported at once.
    pub(super) versions: Vec<u64>,
}

/// State of the control connection to a cluster.
#[derive(Debug, Default)]
pub(super) struct Contact {
    /// The cluster's last report. The connection owns it, so it is dropped with the connection.
    pub(super) holdings: LiveSet<Holdings>,
    /// Uptime at the last report.
    pub(super) heard_ms: u64,
    /// Why the last attempt has failed.
    pub(super) failure: String,
}

/// The sessions of one duplication.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    pub(super) outgoing: LiveSet<Receiver>,
    pub(super) incoming: LiveSet<Upstream>,
    /// Why the last session has ended.
    pub(super) failure: String,
    pub(super) traffic: Traffic,
    pub(super) backlog: Backlog,
    /// Full resync that the last incoming session has found necessary.
    pub(super) requested_resync: Option<FullMode>,
    /// Past frontiers of the database that the other cluster has not reached, each with the uptime of its sample.
    pub(super) samples: VecDeque<(u64, Frontier)>,
}

impl Sessions {
    /// Samples the local frontier, and drops the samples that the other cluster has reached.
    pub(super) fn sample(&mut self, here: &Frontier, there: &Frontier) {
        if self.samples.len() >= SAMPLES_MAX {
            self.samples = self.samples.drain(..).step_by(2).collect();
        }
        self.samples.push_back((uptime_ms(), here.clone()));
        self.samples
            .retain(|(_, frontier)| there.lacks(frontier) > 0);
        self.observe(there);
    }

    /// Records the frontier of the other cluster.
    pub(super) fn observe(&mut self, there: &Frontier) {
        self.traffic.skipped_records += self.backlog.observe(there);
    }

    /// Returns the age of the oldest record that the other cluster lacks.
    pub(super) fn lag_ms(&self) -> u64 {
        let oldest = self.samples.front();
        oldest.map_or(0, |(at, _)| uptime_ms().saturating_sub(*at))
    }
}

impl Gateway {
    pub(crate) fn new(shared: &Arc<Shared>) -> Arc<Self> {
        Arc::new(Self {
            shared: Arc::clone(shared),
            deployment: tandem_config::deployment::name(),
            plan: watch::Sender::default(),
            contacts: Mutex::default(),
            sessions: Mutex::default(),
        })
    }

    /// Runs a `DUP` command and syncs its change. Blocks.
    pub(crate) fn execute(
        &self,
        command: Command,
    ) -> Result<Result<Option<u64>, CommandError>, StoreError> {
        let instance = &self.shared.instance;
        let _no_swap = instance.swapping.lock();
        // The records of a swap would renumber the databases of the other cluster.
        if matches!(command, Command::Remote(..) | Command::Add { .. })
            && instance.store.numberings().current().has_swapped()
        {
            let text = "a data set in which SWAPDB has run cannot be duplicated; restore a backup into a new one";
            return Ok(Err(CommandError::Invalid(text.to_owned())));
        }
        let mut facts = self.facts();
        // A switchover must not rely on the report of a gateway that has just stopped answering.
        for (name, contact) in &*self.contacts.lock() {
            if uptime_ms() - contact.heard_ms > REPORT_AGE_MAX_MS {
                facts.remotes.remove(name);
            }
        }
        let result = self.change(|catalog| catalog.execute(command, &facts))?;
        if let Some(system) = self.shared.instance.store.get(SYSTEM) {
            system.sync()?;
        }
        Ok(result)
    }

    /// Changes the catalog and lets the links send the change.
    pub(super) fn change<T, E>(
        &self,
        change: impl FnOnce(&mut Catalog) -> Result<T, E>,
    ) -> Result<Result<T, E>, StoreError> {
        let instance = &self.shared.instance;
        let result = instance
            .catalog
            .change(&instance.store, instance.clock.now(), change);
        instance.announce_log();
        result
    }

    pub(super) fn facts(&self) -> Facts {
        let (instance, now) = (&self.shared.instance, now());
        let meta = instance.meta();
        let reservations = &self.shared.endpoint.reservations;
        let holding = |database: &Arc<Database>| {
            let holding = Holding {
                durable: reservations.held_by_group(database, instance.is_writable(), now),
                applied: Frontier::of(database),
                has_keys: database.cells.reported_counts().keys > 0,
            };
            (database.number, holding)
        };
        let own = instance.store.selectable().map(holding).collect();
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
        let contacts = self.contacts.lock();
        let reports = contacts.iter().filter_map(|(name, contact)| {
            Some((name.clone(), Holdings::clone(&*contact.holdings.newest()?)))
        });
        Facts {
            now_ms: now.wall_ms,
            nonce: random_u64(),
            server_id: meta.server_id,
            groups: meta.groups(),
            pace,
            database_count: instance.store.count(),
            own,
            remotes: reports.collect(),
            lagging,
        }
    }

    /// Returns the LSN from which duplications need a database's log. A running session can need more
    /// than the catalog reserves: the first one reads the log from its beginning.
    pub(crate) fn horizon(&self, database: &Database) -> Option<u64> {
        let flows = self.plan.borrow().flows.clone();
        let flows = flows.iter().filter(|flow| flow.database == database.number);
        let receivers =
            flows.flat_map(|flow| self.with_sessions(flow.id, |all| all.outgoing.all()));
        let reserved = self
            .shared
            .instance
            .catalog
            .known()
            .horizon(database, now().wall_ms);
        receivers
            .map(|one| one.durable_lsn(database.number))
            .chain(reserved)
            .min()
    }

    pub(super) fn with_sessions<T>(&self, id: u64, with: impl FnOnce(&mut Sessions) -> T) -> T {
        with(self.sessions.lock().entry(id).or_default())
    }

    pub(super) fn note_report(&self, remote: &str, holdings: &Arc<Holdings>) {
        let mut contacts = self.contacts.lock();
        let contact = contacts.entry(remote.to_owned()).or_default();
        contact.holdings.add(holdings);
        contact.heard_ms = uptime_ms();
        contact.failure.clear();
    }

    /// Records why a cluster is not connected, and logs a new reason.
    pub(super) fn note_failure(&self, remote: &str, error: &anyhow::Error) {
        let reason = error.to_string();
        let mut contacts = self.contacts.lock();
        let contact = contacts.entry(remote.to_owned()).or_default();
        if contact.holdings.newest().is_some() {
            if let Some(omitted) = self.shared.refusals.admit() {
                tracing::warn!(
                    remote,
                    reason,
                    omitted,
                    "a second connection to a remote cluster has ended"
                );
            }
        } else if contact.failure != reason {
            tracing::warn!(remote, reason, "remote cluster is not connected");
            contact.failure = reason;
        }
    }

    /// Resolves when the plan satisfies a condition.
    pub(super) async fn until(&self, holds: impl FnMut(&Plan) -> bool) {
        drop(self.plan.subscribe().wait_for(holds).await);
    }
}

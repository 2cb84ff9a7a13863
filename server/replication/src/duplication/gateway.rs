//! State that the tasks of the gateway share.

use super::definitions::Mailbox;
use crate::state::shared::Shared;
use crate::state::upstream::Upstream;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use tandem_instance::base::live::LiveSet;
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_link::duplication::{
    Backlog, Catalog, Comparison, Flow, GroupReport, Holding, Holdings, Remote, SharedCatalog,
};
use tandem_link::source::Receiver;
use tandem_link::{Frontier, FullMode};
use tandem_lock::{Mutex, order};
use tandem_merge::Origin;
use tandem_proto::status::duplication::{DuplicationStatus, Traffic};
use tandem_proto::{Address, ServerId, ShardId, StoredDatabase};
use tandem_store::{Database, Lsn, StoreError};
use tokio::sync::watch;

/// Time within which sessions resume after a partition has moved. The status hides an interruption for that long.
pub(super) const MOVE_MS: u64 = 2_000;
/// Largest number of samples from which the lag of a duplication is computed.
const SAMPLES_MAX: usize = 256;

/// The duplications of an instance. It has connections only while it is the gateway of its cluster, or serves that
/// gateway in another shard.
#[derive(Debug)]
pub struct Gateway {
    pub(super) shared: Arc<Shared>,
    /// Name of the deployment, if an operator runs this instance.
    pub(super) deployment: Option<String>,
    pub(super) plan: watch::Sender<Plan>,
    /// By name of the cluster.
    pub(super) contacts: Mutex<BTreeMap<String, Contact<Holdings>>>,
    /// By number of the shard.
    pub(super) shards: Mutex<BTreeMap<ShardId, Contact<ShardReport>>>,
    /// By id of the duplication.
    pub(super) sessions: Mutex<BTreeMap<u64, Sessions>, order::Receivers>,
    /// By number of the local database.
    pub(super) comparisons: Mutex<BTreeMap<StoredDatabase, Vec<Comparison>>>,
    pub definitions: Mailbox,
}

/// The connections that should exist. A connection ends when the plan no longer allows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// Name of this cluster.
    pub(super) name: String,
    pub(super) remotes: BTreeMap<String, Remote>,
    pub(super) flows: BTreeSet<Flow>,
    /// For each partition that another shard serves, the number of that shard.
    pub(super) relays: BTreeMap<StoredDatabase, ShardId>,
    /// The other shards, if this is their gateway.
    pub(super) shards: BTreeMap<ShardId, Address>,
    /// The origin of this instance and its run id. If either changes, the sessions have to repeat their handshakes.
    pub(super) life: Option<(Origin, u64)>,
    /// Versions of the summaries, so that a change is reported at once.
    pub(super) versions: Vec<u64>,
}

/// The place at which a session runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Site {
    /// This instance, with the current value of [`Plan::life`].
    Local((Origin, u64)),
    /// The shard with this number.
    Shard(ShardId),
}

impl Plan {
    /// Returns where a session should run; `None` if it should not.
    pub(super) fn site_of(&self, flow: &Flow) -> Option<Site> {
        let relayed = self.relays.get(&flow.database).copied().map(Site::Shard);
        let site = relayed.or(self.life.map(Site::Local));
        site.filter(|_| self.flows.contains(flow))
    }
}

/// The report of another shard to the gateway.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ShardReport {
    /// By server id of each of its masters.
    pub(super) groups: BTreeMap<ServerId, GroupReport>,
    /// The partitions that it serves, each with the number of its moves.
    pub(super) partitions: BTreeMap<StoredDatabase, (u32, Holding)>,
    /// The duplications of those partitions.
    pub(super) duplications: Vec<DuplicationStatus>,
    /// Its catalog, if that has changes which the gateway lacks.
    pub(super) surplus: Option<SharedCatalog>,
}

/// State of the control connection to a cluster or a shard.
#[derive(Debug, Default)]
pub(super) struct Contact<T> {
    /// The last report. The connection owns it, so it is dropped with the connection.
    pub(super) reports: LiveSet<T>,
    /// Uptime at the last report.
    heard_ms: u64,
    /// Why the last attempt has failed.
    pub(super) failure: String,
}

impl<T> Contact<T> {
    pub(super) fn note(&mut self, report: &Arc<T>) {
        self.reports.add(report);
        self.heard_ms = uptime_ms();
        self.failure.clear();
    }

    /// Returns the last report, unless it is older than this.
    pub(super) fn report(&self, age_max_ms: u64) -> Option<Arc<T>> {
        let is_recent = uptime_ms().saturating_sub(self.heard_ms) <= age_max_ms;
        self.reports.newest().filter(|_| is_recent)
    }
}

/// The sessions of one duplication.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    pub(super) outgoing: LiveSet<Receiver>,
    pub(super) incoming: LiveSet<Upstream>,
    /// Why the last session has ended.
    pub(super) failure: String,
    /// Uptime until which `failure` is not shown, because a move may have caused it.
    pub(super) excused_until_ms: u64,
    /// Uptime at which the plan last had a session.
    pub(super) planned_ms: u64,
    pub(super) traffic: Traffic,
    pub(super) backlog: Backlog,
    /// Full resync that the last incoming session has found necessary.
    pub(super) requested_resync: Option<FullMode>,
    /// Past frontiers of the database that the other cluster has not reached, each with the uptime of its sample.
    /// That is negative for records from before the start.
    pub(super) samples: VecDeque<(i64, Frontier)>,
    /// Whether the records from before the first sample were looked for.
    pub(super) has_inherited: bool,
}

impl Sessions {
    /// Returns the failure for the status.
    pub(super) fn shown_failure(&self) -> String {
        let is_shown = uptime_ms() >= self.excused_until_ms;
        if is_shown { &self.failure } else { "" }.to_owned()
    }

    /// Begins the samples with the [backlog](tandem_link::freshness::backlog) of an earlier gateway.
    pub(super) fn inherit(&mut self, backlog: Vec<(u64, Frontier)>) {
        let now_ms = uptime_ms().cast_signed();
        let dated = |(age_ms, frontier)| (now_ms.saturating_sub_unsigned(age_ms), frontier);
        self.samples = backlog.into_iter().map(dated).collect();
        self.has_inherited = true;
    }

    /// Samples the local frontier, and drops the samples that the other cluster has reached.
    pub(super) fn sample(&mut self, here: &Frontier, there: &Frontier) {
        if self.samples.len() >= SAMPLES_MAX {
            self.samples = self.samples.drain(..).step_by(2).collect();
        }
        self.samples
            .push_back((uptime_ms().cast_signed(), here.clone()));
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
        oldest.map_or(0, |(at, _)| uptime_ms().saturating_sub_signed(*at))
    }
}

impl Gateway {
    pub(crate) fn new(shared: &Arc<Shared>) -> Arc<Self> {
        Arc::new(Self {
            shared: Arc::clone(shared),
            deployment: tandem_config::deployment::name(),
            plan: watch::Sender::default(),
            contacts: Mutex::default(),
            shards: Mutex::default(),
            sessions: Mutex::default(),
            comparisons: Mutex::default(),
            definitions: Mailbox::default(),
        })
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

    /// Like [`Self::change`], for a change that cannot be refused.
    pub(super) fn update<T>(
        &self,
        change: impl FnOnce(&mut Catalog) -> T,
    ) -> Result<T, StoreError> {
        let Ok(result) = self.change(|catalog| Ok::<_, Infallible>(change(catalog)))?;
        Ok(result)
    }

    /// Returns the LSN from which duplications need a database's log. A running session can need more
    /// than the catalog reserves: the first one reads the log from its beginning.
    pub fn horizon(&self, database: &Database) -> Option<Lsn> {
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

    /// Returns the other cluster's end of the session that sends a duplication, if there is one.
    pub fn receiver_of(&self, id: u64) -> Option<Arc<Receiver>> {
        self.with_sessions(id, |all| all.outgoing.newest())
    }

    pub(super) fn with_sessions<T>(&self, id: u64, with: impl FnOnce(&mut Sessions) -> T) -> T {
        with(self.sessions.lock().entry(id).or_default())
    }

    pub(super) fn note_report(&self, remote: &str, holdings: &Arc<Holdings>) {
        let mut contacts = self.contacts.lock();
        contacts
            .entry(remote.to_owned())
            .or_default()
            .note(holdings);
    }

    /// Records why a cluster is not connected, and logs a new reason.
    pub(super) fn note_failure(&self, remote: &str, error: &anyhow::Error) {
        let reason = error.to_string();
        let mut contacts = self.contacts.lock();
        let contact = contacts.entry(remote.to_owned()).or_default();
        if contact.reports.newest().is_some() {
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

    /// Resolves when this instance is a gateway that has other clusters.
    pub async fn until_in_use(&self) {
        self.until(|plan| !plan.remotes.is_empty()).await;
    }

    /// Resolves when the plan satisfies a condition.
    pub(super) async fn until(&self, holds: impl FnMut(&Plan) -> bool) {
        drop(self.plan.subscribe().wait_for(holds).await);
    }
}

//! The steps that a gateway takes without a command. All are idempotent, so a successor can continue from the catalog
//! alone.
//!
//! ```text
//! Init ─ every instance keeps the log ─▶ Prepare ─ both sides agree, all know the members ─▶ Copy
//!                                           ▲                                                  │
//!                                           └─ the other side was removed ── Log ◀─ data has arrived
//! ```

use super::catalog::Catalog;
use super::facts::Facts;
use super::report::Promise;
use super::summary::{DatabaseSummary, Definition, State, Summary};
use crate::reservations::Frontier;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tandem_proto::StoredDatabase;
use tandem_proto::status::duplication::{Direction, Phase};

/// Largest number of clusters that a catalog knows.
const CLUSTERS_MAX: usize = 256;

/// One direction of a duplication in which records travel.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Flow {
    /// Id of the duplication.
    pub id: u64,
    /// Name of the other cluster.
    pub remote: String,
    /// Number of the local database.
    pub database: StoredDatabase,
    /// Number of the database in the other cluster.
    pub target: StoredDatabase,
    /// Whether this cluster is the source.
    pub is_outgoing: bool,
}

impl Catalog {
    /// Stores the summaries that the gateway of `remote` has sent. An error means that the cluster must be refused.
    /// `facts.remotes` must not include the connection if it is new.
    pub fn receive<'s>(
        &mut self,
        remote: &str,
        summaries: impl IntoIterator<Item = &'s Summary>,
        facts: &Facts,
    ) -> Result<(), String> {
        for theirs in summaries {
            let (known, is_direct) = (self.summaries.get(&theirs.name), theirs.name == remote);
            if theirs.name == self.name {
                self.receive_own(theirs);
            } else if known.is_some_and(|known| !self.may_replace(known, theirs, is_direct, facts))
            {
                if is_direct {
                    return Err(format!(
                        "another connected cluster is called {remote}; stop one of the two, or give the newer one \
                         another name and key"
                    ));
                }
            } else if known.is_none() && self.summaries.len() >= CLUSTERS_MAX {
                return Err(format!("more than {CLUSTERS_MAX} clusters are connected"));
            } else if known.is_none_or(|known| {
                known.version < theirs.version || (is_direct && known.identity != theirs.identity)
            }) {
                if is_direct {
                    self.check_server_ids(theirs, facts)?;
                }
                self.summaries.insert(theirs.name.clone(), theirs.clone());
            }
        }
        Ok(())
    }

    /// Whether a summary comes from the known cluster, or from one that was rebuilt to replace it.
    fn may_replace(&self, known: &Summary, new: &Summary, is_direct: bool, facts: &Facts) -> bool {
        let neighbours = known.neighbours();
        let is_replacement = neighbours.is_empty()
            || (is_direct && neighbours.contains(self.name.as_str()))
            || !neighbours.is_disjoint(&new.neighbours());
        known.identity == new.identity
            || (is_replacement && !facts.remotes.contains_key(&known.name))
    }

    /// Handles a summary with this cluster's name. Its author may be another gateway whose catalog has not arrived here
    /// yet, or a cluster that had replaced this one.
    pub(super) fn receive_own(&mut self, theirs: &Summary) {
        let is_own = theirs.identity == self.identity;
        for removed in theirs
            .definitions()
            .filter(|one| is_own && one.state == State::Removed)
        {
            self.definitions
                .entry(removed.id)
                .and_modify(|one| one.state = State::Removed);
        }
        let own = self.summaries.entry(self.name.clone()).or_default();
        let is_other = theirs.nonce != own.nonce && theirs.nonce != 0;
        if own.version < theirs.version || (own.version == theirs.version && is_other) {
            own.version = theirs.version.saturating_add(1);
        }
    }

    /// Takes all steps that are possible now, and updates this cluster's summary.
    pub fn advance(&mut self, facts: &Facts) {
        let mut exchanged = self.databases();
        exchanged.retain(|database| self.is_exchanged(*database));
        self.drop_needless_appointments();
        self.note_had_data(facts);
        self.note_copies(facts);
        self.note_successors();
        self.summarise(facts);
        for database in exchanged {
            self.advance_writer(database, facts);
        }
        let steps = self
            .active()
            .filter_map(|one| Some((one.id, self.next_phase(one, facts)?)));
        for (id, (phase, partner)) in steps.collect::<Vec<_>>() {
            let progress = self.progress.entry(id).or_default();
            if progress.partner != partner {
                progress.confirmed = Frontier::default();
            }
            (progress.phase, progress.partner, progress.goal) = (phase, partner, None);
        }
        self.note_goals(facts);
        self.summarise(facts);
    }

    /// Sets `had_data` if a database gets keys while its duplication waits for the other side.
    fn note_had_data(&mut self, facts: &Facts) {
        let waiting = self.active().filter(|one| {
            let has_keys = facts
                .own
                .get(&one.terms.database)
                .is_some_and(|own| own.has_keys);
            // Until all groups have stored the catalog, some instance may still accept writes to a read-only copy.
            let is_closing =
                one.terms.direction == Direction::In && self.phase(one.id) == Phase::Init;
            has_keys && (is_closing || self.mirror(&self.name, &one.terms).is_none())
        });
        for id in waiting.map(|one| one.id).collect::<Vec<_>>() {
            self.definitions
                .entry(id)
                .and_modify(|one| one.had_data = true);
        }
        if facts.sharding.is_some() {
            self.spread_had_data();
        }
    }

    /// Sets `had_data` for all partitions that have not started, if one of them has it. Otherwise the empty ones would
    /// start, and a client's flush of this cluster would delete their keys in the other cluster.
    fn spread_had_data(&mut self) {
        let unstarted = self.active().filter(|one| self.partner(one.id).is_none());
        let (filled, empty): (Vec<_>, Vec<_>) = unstarted.partition(|one| one.had_data);
        let remotes: BTreeSet<_> = filled.iter().map(|one| &one.terms.remote).collect();
        let affected = empty
            .iter()
            .filter(|one| remotes.contains(&one.terms.remote));
        for id in affected.map(|one| one.id).collect::<Vec<_>>() {
            self.definitions
                .entry(id)
                .and_modify(|one| one.had_data = true);
        }
    }

    /// Records what both sides hold when a copy begins. If the other side was rebuilt, there is more to copy than when
    /// the duplication was added.
    fn note_goals(&mut self, facts: &Facts) {
        for (id, progress) in &mut self.progress {
            if let (Phase::Copy, None, Some(one)) =
                (progress.phase, &progress.goal, self.definitions.get(id))
                && let Some((here, there)) = contents(one, facts)
            {
                progress.goal.insert(there.clone()).join(here);
            }
        }
    }

    /// Returns the next phase of a duplication and the id of its partner, or `None` if neither changes.
    fn next_phase(&self, one: &Definition, facts: &Facts) -> Option<(Phase, Option<u64>)> {
        let partner = self.partner(one.id);
        let mirror = self.mirror(&self.name, &one.terms);
        let mirror = mirror.filter(|mirror| Some(mirror.definition.id) == partner);
        match (self.phase(one.id), mirror) {
            (Phase::Init, _) => self
                .reports(facts)
                .all(|report| report.is_some_and(|it| it.promise.duplications.contains(&one.id)))
                .then_some((Phase::Prepare, partner)),
            (Phase::Prepare, _) => {
                let mirror = self.check_start(one).ok()?;
                self.check_merge(one, facts).ok()?;
                Some((Phase::Copy, Some(mirror.definition.id)))
            }
            (_, None) => Some((Phase::Prepare, partner)),
            (Phase::Copy, Some(mirror)) if mirror.partner == Some(one.id) => {
                let (here, there) = contents(one, facts)?;
                let goal = self.progress.get(&one.id)?.goal.as_ref()?;
                (is_copied(one, goal, here, there)
                    && is_copied(&mirror.definition, goal, there, here))
                .then_some((Phase::Log, partner))
            }
            _ => None,
        }
    }

    /// Stores what other clusters hold durably, which releases log on all instances. Each change is a
    /// record, so this is called only once a second.
    pub fn confirm(&mut self, facts: &Facts) {
        for (id, progress) in &mut self.progress {
            let one = self.definitions.get(id);
            let Some(one) = one.filter(|one| one.state != State::Removed) else {
                continue;
            };
            let Some(here) = facts.known(&facts.own, one.terms.database) else {
                continue;
            };
            let before = progress.confirmed.clone();
            let report = facts.remotes.get(&one.terms.remote);
            if let Some(there) = report.and_then(|report| report.get(&one.terms.target))
                && progress.phase >= Phase::Copy
            {
                let mut durable = there.durable.clone();
                durable.meet(here);
                progress.confirmed.join(&durable);
            }
            let since = progress.stalled_since_ms;
            let since = since.filter(|_| progress.confirmed == before);
            let is_behind = progress.confirmed.lacks(here) > 0;
            progress.stalled_since_ms = is_behind.then(|| since.unwrap_or(facts.now_ms));
        }
    }

    fn summarise(&mut self, facts: &Facts) {
        let reports = || self.reports(facts);
        let mut databases: BTreeMap<StoredDatabase, DatabaseSummary> = BTreeMap::new();
        for one in self.definitions.values() {
            let database = databases.entry(one.terms.database).or_default();
            database.edges.push(self.edge(one));
        }
        for (number, database) in &mut databases {
            let promised = reports().map(|report| {
                let members = report.and_then(|one| one.promise.members.get(number));
                members.cloned().unwrap_or_default()
            });
            database.members = promised.reduce(|all, one| &all & &one).unwrap_or_default();
            let before = || self.node((&self.name, *number))?.masters.as_ref();
            database.masters = facts.masters_of(*number).or_else(before).cloned();
            database.has_had_keys = facts.own.get(number).is_some_and(|it| it.has_keys)
                || self
                    .node((&self.name, *number))
                    .is_some_and(|it| it.has_had_keys);
            database.appointment = self.appointments.get(number).cloned();
            database.interruption = self.interruption(*number, facts);
            database.closed_at = self.closed_at(*number, facts);
        }
        let missing = reports().find_map(|report| report?.missing.as_ref());
        let obstacle = missing.map(|name| format!("{name} is not connected"));
        let obstacle = facts.absence().cloned().or(obstacle);
        let own = self.summaries.entry(self.name.clone()).or_default();
        let unheard = own.groups.iter().filter(|_| facts.absence().is_some());
        let sharding = facts.sharding.as_ref();
        let summary = Summary {
            name: self.name.clone(),
            version: own.version,
            nonce: own.nonce,
            identity: self.identity,
            groups: facts.groups.iter().chain(unheard).copied().collect(),
            partitions: sharding.map(|it| (it.id.clone(), facts.database_count)),
            incarnations: facts
                .origins_of(&facts.groups)
                .map(|origin| origin.incarnation)
                .collect(),
            received: (facts.own.values().flat_map(|it| it.applied.rows()))
                .filter(|(origin, _)| !facts.groups.contains(&origin.server_id))
                .map(|(origin, _)| origin.incarnation)
                .collect(),
            pace: facts.pace,
            obstacle,
            databases,
        };
        if summary != *own {
            let version = facts.now_ms.max(own.version.saturating_add(1));
            *own = Summary {
                version,
                nonce: facts.nonce,
                ..summary
            };
        }
    }

    /// Returns what a group can promise once all its instances have this catalog on disk.
    pub fn promise(&self) -> Promise {
        let databases = self.databases();
        let pending =
            |number: &StoredDatabase| Some((*number, self.pending_appointment(*number)?.ticket));
        let members = |number: &StoredDatabase| (*number, self.remote_members(*number));
        Promise {
            duplications: self.active().map(|one| one.id).collect(),
            members: databases.iter().map(members).collect(),
            closed: databases.iter().filter_map(pending).collect(),
        }
    }

    /// Returns the sessions that should run. A database that its source has never used needs none.
    pub fn flows(&self, facts: &Facts) -> BTreeSet<Flow> {
        let mut flows = BTreeSet::new();
        for one in self.active() {
            let terms = &one.terms;
            let there = facts.remotes.get(&terms.remote);
            let Some(there) = there.filter(|_| contents(one, facts).is_some()) else {
                continue;
            };
            let flow = |is_outgoing| Flow {
                id: one.id,
                remote: terms.remote.clone(),
                database: terms.database,
                target: terms.target,
                is_outgoing,
            };
            let (sends, receives) = self.directions(one);
            flows.extend((sends && facts.own.contains_key(&terms.database)).then(|| flow(true)));
            flows.extend((receives && there.contains_key(&terms.target)).then(|| flow(false)));
        }
        flows
    }
}

/// Returns the applied records of a duplication's local and remote database, if both are known.
fn contents<'f>(one: &Definition, facts: &'f Facts) -> Option<(&'f Frontier, &'f Frontier)> {
    let here = facts.known(&facts.own, one.terms.database)?;
    let there = facts.known(facts.remotes.get(&one.terms.remote)?, one.terms.target)?;
    Some((here, there))
}

/// Whether the data that one side had at the start has arrived, as far as that side still has it.
fn is_copied(side: &Definition, goal: &Frontier, source: &Frontier, receiver: &Frontier) -> bool {
    let mut goal = goal.clone();
    goal.join(&side.start);
    goal.meet(source);
    side.terms.direction == Direction::In || receiver.lacks(&goal) == 0
}

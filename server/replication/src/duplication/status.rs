//! The status of duplications, combined from the catalog and the live connections.

use super::gateway::{Gateway, MOVE_MS, ShardReport};
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_link::duplication::{Catalog, Facts, Holdings, Key, Remote};
use tandem_link::freshness::Scope;
use tandem_proto::previous::True;
use tandem_proto::status::LinkState;
use tandem_proto::status::duplication::{
    ClusterStatus, Direction, DuplicationStatus, Phase, RemoteStatus, Terms,
};

/// Time without a message after which an open session is reported.
const SILENCE_MS: u64 = 10_000;

impl Gateway {
    /// Describes this cluster; `None` until it has a name, and in a shard that cannot have the gateway.
    pub fn status(&self) -> Option<ClusterStatus> {
        let catalog = self.shared.instance.catalog.known();
        if catalog.name.is_empty() || self.misdirection().is_some() {
            return None;
        }
        let facts = self.facts();
        let describe = |(name, remote): (&String, &Remote)| {
            let is_connected = facts.remotes.contains_key(name);
            RemoteStatus {
                name: name.clone(),
                addresses: remote.addresses.clone(),
                key_ids: remote.keys.iter().map(Key::id).collect(),
                is_connected,
                shares: remote.shares.clone(),
                differing: self.definitions.differing(name).filter(|_| is_connected),
                reason: if is_connected {
                    String::new()
                } else {
                    self.disconnection(&catalog, name, remote)
                },
            }
        };
        let remotes: Vec<RemoteStatus> = catalog.remotes.iter().map(describe).collect();
        let mut duplications = self.duplications(&catalog, &facts);
        for one in &mut duplications {
            let lost = remotes
                .iter()
                .find(|it| it.name == one.terms.remote && !it.is_connected);
            match (one.phase, lost) {
                (Phase::Paused, _) => one.reason.clear(),
                (Phase::Init, _) | (_, None) => {}
                (_, Some(lost)) if !self.is_active_gateway() => one.reason.clone_from(&lost.reason),
                (_, Some(lost)) => {
                    one.reason = format!("{} is not connected: {}", lost.name, lost.reason);
                }
            }
        }
        Some(ClusterStatus {
            name: catalog.name.clone(),
            gateway: catalog.gateway,
            remotes,
            duplications,
            accepts_initial_writer: True,
        })
    }

    /// Describes the duplications and their sessions.
    pub(super) fn duplications(&self, catalog: &Catalog, facts: &Facts) -> Vec<DuplicationStatus> {
        let mut all = catalog.describe(&self.shared.instance.store, facts);
        for one in &mut all {
            let owners = facts.sharding.as_ref().map(|it| &it.owners);
            let owner = owners.and_then(|it| it.get(&one.terms.database));
            let report = owner.and_then(|it| self.shards.lock().get(it)?.reports.newest());
            if let Some(report) = report {
                self.add_relayed(one, &report);
            } else {
                self.add_sessions(one);
                one.incoming_lag_ms = self.incoming_lag_ms(catalog, &one.terms);
            }
            let lacks = |all: &Holdings| !all.contains_key(&one.terms.database);
            let there = facts.remotes.get(&one.terms.remote);
            if owners.is_some()
                && one.reason.is_empty()
                && self.with_sessions(one.id, |all| all.planned_ms + MOVE_MS < uptime_ms())
                && (lacks(&facts.own) || there.is_some_and(lacks))
            {
                "no shard serves it on one side; see the moves of both clusters"
                    .clone_into(&mut one.reason);
            }
        }
        all
    }

    /// Adds the state of sessions that another shard runs. Fields from the catalog are kept, because it is newer here.
    fn add_relayed(&self, status: &mut DuplicationStatus, report: &ShardReport) {
        let Some(theirs) = report.duplications.iter().find(|it| it.id == status.id) else {
            return;
        };
        if (status.phase, theirs.phase) == (Phase::Log, Phase::Copy) {
            status.phase = Phase::Copy;
        }
        if status.phase >= Phase::Copy {
            let failure = self.with_sessions(status.id, |all| all.shown_failure());
            let reasons = [failure, theirs.reason.clone()];
            status.reason = reasons
                .into_iter()
                .find(|it| !it.is_empty())
                .unwrap_or_default();
        }
        (status.lag_ms, status.traffic) = (theirs.lag_ms, theirs.traffic);
        (status.log_bytes, status.needs_copy) = (theirs.log_bytes, theirs.needs_copy);
        status.transfer = theirs.transfer;
        status.incoming_lag_ms = theirs.incoming_lag_ms;
    }

    /// Returns the lag behind the group of the other cluster that this instance is furthest behind.
    fn incoming_lag_ms(&self, catalog: &Catalog, terms: &Terms) -> Option<u64> {
        if terms.direction == Direction::Out {
            return None;
        }
        let groups = catalog.writers_in(&terms.remote, terms.target)?.iter();
        let (instance, scope) = (&self.shared.instance, Scope::Database(terms.database));
        groups
            .filter_map(|it| instance.lag_behind(scope, *it))
            .max()
    }

    /// Whether this instance is currently its cluster's gateway.
    pub fn is_active_gateway(&self) -> bool {
        let gateway = self.shared.instance.catalog.known().gateway;
        self.shared
            .own()
            .is_some_and(|own| own.server_id == gateway)
    }

    fn disconnection(&self, catalog: &Catalog, name: &str, remote: &Remote) -> String {
        if !self.is_active_gateway() {
            return format!(
                "this is not the gateway; ask the master with server id {}",
                catalog.gateway
            );
        }
        if self.shared.instance.meta().suspends_duplication {
            return "this directory was copied or moved; to replace the original, stop it and send CONFIG SET \
                    duplication-enabled yes to each instance here"
                .to_owned();
        }
        if !self.shared.instance.config.read().duplication_enabled {
            return "`duplication-enabled` is `no`".to_owned();
        }
        let usable = catalog.usable_remotes(self.deployment.as_deref());
        if !usable.contains_key(name) {
            return "this data was copied or moved, and the key belongs to the original; to replace the \
                    original, stop it and run `kubectl tandem invite --renew`"
                .to_owned();
        }
        match self.contacts.lock().get(name) {
            Some(contact) if !contact.failure.is_empty() => contact.failure.clone(),
            _ if remote.addresses.is_empty() => "waiting for it to dial; see its status".to_owned(),
            _ => "connecting".to_owned(),
        }
    }

    fn add_sessions(&self, status: &mut DuplicationStatus) {
        let plan = self.plan.borrow();
        let mut sessions = self.sessions.lock();
        let all = sessions.entry(status.id).or_default();
        status.traffic = all.traffic;
        for flow in plan.flows.iter().filter(|flow| flow.id == status.id) {
            let state = if flow.is_outgoing {
                status.lag_ms = if status.pending > 0 { all.lag_ms() } else { 0 };
                let session = all.outgoing.newest();
                if session
                    .as_ref()
                    .is_some_and(|one| one.idle_ms(now()) > SILENCE_MS)
                {
                    status.reason =
                        format!("{} does not acknowledge; check the network", flow.remote);
                }
                session.map(|one| one.status(now()).state)
            } else {
                let session = all.incoming.newest();
                if let Some(delay) = session.as_ref().and_then(|one| one.delay()) {
                    status.reason = delay.to_string();
                }
                let link = session.map(|one| one.status());
                status.transfer = link.as_ref().and_then(|one| one.transfer);
                link.map(|one| one.state)
            };
            match state {
                Some(LinkState::FullResync) if status.phase == Phase::Log => {
                    status.phase = Phase::Copy;
                }
                // A new session may still fail at the record at which the last one did.
                Some(LinkState::Streaming) if flow.is_outgoing && all.backlog.is_failing() => {
                    status.reason.clone_from(&all.failure);
                }
                None if status.reason.is_empty() => status.reason = all.shown_failure(),
                _ => {}
            }
        }
    }
}

//! The other clusters as sites: those whose writes a returning instance waits for, and those that confirm its own.

use super::catalog::Catalog;
use super::facts::Facts;
use super::summary::{Definition, State};
use crate::reservations::Frontier;
use std::collections::BTreeSet;
use tandem_proto::status::duplication::{Direction, Phase};
use tandem_proto::{ServerId, StoredDatabase};

/// A duplication that streams the writes of a local database to another cluster.
#[derive(Debug, Clone, Copy)]
pub struct Outlet<'c> {
    /// Id of the duplication.
    pub id: u64,
    /// Name of the other cluster.
    pub remote: &'c str,
    /// Number of the local database.
    pub database: StoredDatabase,
    /// Records that are durable in the other cluster.
    pub confirmed: &'c Frontier,
    /// Unix milliseconds since which records are pending and none was confirmed.
    pub stalled_since_ms: Option<u64>,
}

impl Catalog {
    /// Iterates over the databases into which another cluster may send records now.
    pub fn receiving(&self) -> impl Iterator<Item = StoredDatabase> {
        let receiving = self.active().filter(|one| self.directions(one).1);
        receiving.map(|one| one.terms.database)
    }

    /// Whether a duplication that should fill an empty local database has not completed its first copy.
    pub fn awaits_copy(&self) -> bool {
        let fills = |one: &Definition| {
            let receives = one.state == State::Running && one.terms.direction != Direction::Out;
            receives && !one.had_data
        };
        self.active()
            .any(|one| fills(one) && self.phase(one.id) < Phase::Log)
    }

    /// Iterates over the databases that need no session to be current, because a connected cluster has nothing in them.
    /// Each comes with the groups of that cluster.
    pub fn unused<'c>(
        &'c self,
        facts: &'c Facts,
    ) -> impl Iterator<Item = (StoredDatabase, &'c BTreeSet<ServerId>)> {
        self.active().filter_map(|one| {
            let terms = &one.terms;
            let there = facts.known(facts.remotes.get(&terms.remote)?, terms.target)?;
            let groups = &self.summaries.get(&terms.remote)?.groups;
            there
                .rows()
                .next()
                .is_none()
                .then_some((terms.database, groups))
        })
    }

    /// Returns the groups of another cluster that write to one of its databases.
    pub fn writers_in(&self, remote: &str, target: StoredDatabase) -> Option<&BTreeSet<ServerId>> {
        let masters = self.node((remote, target))?.masters.as_ref();
        masters.or_else(|| Some(&self.summaries.get(remote)?.groups))
    }

    /// Iterates over the duplications that send, and have completed their first copy.
    pub fn outlets(&self) -> impl Iterator<Item = Outlet<'_>> {
        let sending = self
            .active()
            .filter(|one| one.terms.direction != Direction::In);
        sending.filter_map(|one| {
            let progress = self.progress.get(&one.id)?;
            (progress.phase == Phase::Log).then_some(Outlet {
                id: one.id,
                remote: &one.terms.remote,
                database: one.terms.database,
                confirmed: &progress.confirmed,
                stalled_since_ms: progress.stalled_since_ms,
            })
        })
    }
}

//! A sharded cluster as one side of a duplication.
//!
//! It is one cluster with one catalog, whose groups are the masters of all shards. The gateway is in shard 0, which
//! always exists. Every other shard stores an [`SharedCatalog`] of the catalog, reports its groups and partitions, and runs
//! the sessions of the partitions that it serves. A partition's progress is a version vector, so it needs no handover
//! when the partition moves.
//!
//! Three rules keep moves from undermining what the other cluster relies on:
//!
//! - Every shard has to store a `Promise` before it counts, because the partition may move to any of them.
//! - A partition moves only to a shard that has [promised](Catalog::promised_version) a catalog as new as that of the
//!   old shard. This covers shards that are added after a promise.
//! - A switchover waits for a report from the shard that now serves the partition, which has its last writes.
//!
//! The members of a partition (merge model, rules 9 to 11) are the masters of one shard that has served it. It need not
//! be the current one: a later shard has observed all that an earlier one had, and an earlier one writes nothing more.

use super::catalog::{Catalog, DuplicationProgress};
use super::summary::{Appointment, Definition, State, Summary};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tandem_proto::status::duplication::Direction;
use tandem_proto::{ServerId, StoredDatabase};

/// The part of the gateway's catalog that the other shards store. It omits the address book with its secret keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedCatalog {
    name: String,
    identity: u64,
    gateway: ServerId,
    summaries: BTreeMap<String, Summary>,
    definitions: BTreeMap<u64, Definition>,
    progress: BTreeMap<u64, DuplicationProgress>,
    appointments: BTreeMap<StoredDatabase, Appointment>,
}

impl Catalog {
    /// Returns the part that all shards store.
    pub fn extract(&self) -> SharedCatalog {
        SharedCatalog {
            name: self.name.clone(),
            identity: self.identity,
            gateway: self.gateway,
            summaries: self.summaries.clone(),
            definitions: self.definitions.clone(),
            progress: self.progress.clone(),
            appointments: self.appointments.clone(),
        }
    }

    /// Merges the gateway's catalog into that of another shard. The gateway may have lost changes in a failover, or
    /// have been replaced, so the shard keeps the definitions, removals and appointments that only it has. Returns
    /// whether the gateway lacks something, and has to [`recover`](Self::recover) it.
    pub fn follow(&mut self, theirs: &SharedCatalog) -> bool {
        self.name.clone_from(&theirs.name);
        (self.identity, self.gateway) = (theirs.identity, theirs.gateway);
        self.merge(theirs, true);
        self.progress.extend(theirs.progress.clone());
        for summary in theirs.summaries.values() {
            let known = self.summaries.get(&summary.name);
            if known
                .is_none_or(|it| it.version <= summary.version || it.identity != summary.identity)
            {
                self.summaries.insert(summary.name.clone(), summary.clone());
            }
        }
        self.definitions != theirs.definitions
            || self.appointments != theirs.appointments
            || self.summaries.get(&self.name) != theirs.summaries.get(&self.name)
    }

    /// Restores changes that the gateway has lost, from the catalog of another shard.
    pub fn recover(&mut self, theirs: &SharedCatalog) {
        self.merge(theirs, false);
        if let Some(summary) = theirs.summaries.get(&self.name) {
            self.receive_own(summary);
        }
    }

    /// Adds definitions, removals and appointments. `overrides` says whose terms count if both sides have a definition.
    fn merge(&mut self, theirs: &SharedCatalog, overrides: bool) {
        for (id, own) in &mut self.definitions {
            let Some(other) = theirs.definitions.get(id) else {
                continue;
            };
            // A gateway that has lost a definition can use its id again.
            let is_removed = own.terms.database == other.terms.database
                && [own.state, other.state].contains(&State::Removed);
            if overrides {
                own.clone_from(other);
            }
            if is_removed {
                own.state = State::Removed;
            }
        }
        self.drop_needless_appointments();
        for (id, other) in &theirs.definitions {
            let terms = &other.terms;
            let is_replaced = !overrides && self.shares(terms.database, &terms.remote);
            let own = self.definitions.entry(*id).or_insert_with(|| Definition {
                state: if is_replaced {
                    State::Removed
                } else {
                    other.state
                },
                ..other.clone()
            });
            if (own.terms.database, own.terms.direction) == (terms.database, Direction::Both)
                && own.state != State::Removed
                && let Some(appointment) = theirs.appointments.get(&terms.database)
            {
                self.adopt(terms.database, appointment.clone());
            }
        }
    }

    /// Returns a number that rises with each change of a definition or an appointment; 0 before the cluster has a name.
    pub fn version(&self) -> u64 {
        self.summaries.get(&self.name).map_or(0, |own| own.version)
    }

    /// Returns the [version](Self::version) if all instances of these groups have stored what it requires, or else 0.
    pub fn promised_version(&self, groups: &BTreeSet<ServerId>) -> u64 {
        let promise = self.promise();
        let has_promised = |id| self.groups.get(id).is_some_and(|it| it.promise == promise);
        self.version() * u64::from(groups.iter().all(has_promised))
    }
}

//! What an instance observes, as input for decisions about duplications.

use crate::reservations::Place;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Contents of one database of a gateway.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holding {
    /// Records that the gateway has applied.
    pub applied: Place,
    /// Records that are durable on all promotable instances of its group.
    pub durable: Place,
    /// Whether the database has keys.
    pub has_keys: bool,
}

/// Contents of the databases that are in use, by number.
pub type Holdings = BTreeMap<u32, Holding>;

/// The state of this instance at one moment.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    /// Unix milliseconds.
    pub now_ms: u64,
    /// A random number.
    pub nonce: u64,
    /// Server id of the own group.
    pub server_id: u32,
    /// Server ids of all groups of this cluster.
    pub groups: BTreeSet<u32>,
    /// Number of databases that clients can select.
    pub database_count: u32,
    /// Contents of the own databases.
    pub own: Holdings,
    /// Last report of each connected cluster, by its own database numbers.
    pub remotes: BTreeMap<String, Holdings>,
}

/// Returns the applied records of a database; none if it is not in use.
pub(super) fn applied(holdings: &Holdings, database: u32) -> &Place {
    holdings
        .get(&database)
        .map_or(Place::nothing(), |holding| &holding.applied)
}

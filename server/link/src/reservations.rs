//! Reservations: the receivers for which the log is kept, and the [`Frontier`] after which each needs it.
//!
//! A reservation belongs to a group or to a replica, not to a connection, and all instances of the source's group know
//! it. It therefore survives a failover on either side.
//!
//! ```text
//! b1 ─ its durable records ─▶ b0 ─ durable on both ─▶ a0: frontier of member 2 ─ all reservations ─▶ a1
//! ```
//!
//! A frontier may be lower than necessary, which keeps more log. It must never be higher.

mod changes;
mod encode;
mod frontier;

#[cfg(test)]
mod tests;

pub use changes::Announcements;
pub use frontier::{DurableFrontier, Frontier};

use std::collections::{BTreeMap, BTreeSet};
use tandem_proto::{InstanceId, ServerId, StoredDatabase};
use tandem_store::Lsn;

/// Owner of a reservation. Members are ordered before replicas.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// Another group that writes to the data set, by its server id.
    Member(ServerId),
    /// A replica of the local group, by its instance id.
    Replica(InstanceId),
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Member(server_id) => write!(f, "member:{server_id}"),
            Self::Replica(instance_id) => write!(f, "replica:{instance_id}"),
        }
    }
}

/// Time after its last report for which an instance counts as present, in milliseconds. A replica
/// that is silent for longer is not promoted. The log that it needs is then kept by its own group
/// only, and no longer by other groups.
pub const PRESENCE_MS: u64 = 4_000;

/// The reservation of one owner, for all databases.
///
/// # Invariants
///
/// - A report never moves a frontier back, because the log before it may have been purged. Only
///   [`Reservations::attach`] lowers one, and never below the base of the log.
/// - A frontier never advances past the data of a linked instance of the owner, except to the base of the log.
/// - A reservation ends only while its owner is absent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reservation {
    /// Data that the owner holds durably, by database. A missing entry means no data.
    frontiers: BTreeMap<StoredDatabase, Frontier>,
    /// Databases for which a full resync to the owner is in progress.
    filling: BTreeSet<StoredDatabase>,
    /// Reports of the owner's linked instances, by instance id and database.
    reports: BTreeMap<(InstanceId, StoredDatabase), Frontier>,
    /// Unix milliseconds since which the owner has no linked instance; `None` while it has one.
    away_since_ms: Option<u64>,
    /// Whether the reservation has exceeded a limit and keeps no log any more.
    has_ended: bool,
    /// Whether the reservation is a copy from the source of this instance, which alone may end it.
    is_announced: bool,
}

impl Reservation {
    /// Returns the data that the owner holds durably in a database.
    pub fn frontier(&self, database: StoredDatabase) -> &Frontier {
        self.frontiers.get(&database).unwrap_or(Frontier::nothing())
    }

    /// Returns the Unix milliseconds since which the owner has no linked instance, or `None` while
    /// it has one.
    pub fn away_since_ms(&self) -> Option<u64> {
        self.away_since_ms
    }

    /// Whether the reservation has exceeded a limit.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }
}

/// How replication to a receiver starts in one database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// Partial resync.
    Log {
        /// Data of the receiver.
        held: Frontier,
        /// Data that was purged from the log. The receiver has all of it.
        base: Frontier,
    },
    /// Full resync. The value is the data of the source at the start.
    State(Frontier),
}

/// Limits for absent owners.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// Longest absence of a replica, in milliseconds.
    pub absence_max_ms: u64,
    /// Longest absence of another group, in milliseconds.
    pub peer_absence_max_ms: u64,
    /// Largest amount of log that is kept for an absent group, in bytes over all databases.
    pub peer_log_bytes_max: u64,
}

/// Reason why a reservation has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The owner was absent for too long.
    Absence,
    /// The log for an absent owner has grown too large.
    Size,
    /// Log that the owner needs was purged because the volume is too full.
    Room,
}

/// Input for a decision about reservations.
pub struct ReviewInput<'a> {
    /// Current time in Unix milliseconds.
    pub now_ms: u64,
    /// Limits for absent owners.
    pub bounds: Bounds,
    /// Whether this instance is the primary of its group. A replica follows the decisions of its
    /// source.
    pub is_writer: bool,
    /// Server ids of the other groups that write to the data set; `None` if unknown.
    pub others: Option<&'a [ServerId]>,
    /// The subset of `others` that replicates from this instance.
    pub peers: &'a [ServerId],
    /// Linked instances, by owner.
    pub linked: &'a BTreeMap<Owner, BTreeSet<InstanceId>>,
    /// Returns the size of the log that a reservation keeps, or `None` if some of that log was
    /// purged.
    pub kept_bytes: &'a dyn Fn(&Owner, &Reservation) -> Option<u64>,
    /// Returns what was purged from the log of each database.
    pub bases: &'a dyn Fn() -> BTreeMap<StoredDatabase, Frontier>,
}

impl std::fmt::Debug for ReviewInput<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReviewInput")
            .field("now_ms", &self.now_ms)
            .finish_non_exhaustive()
    }
}

/// All reservations of one instance.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reservations {
    by_owner: BTreeMap<Owner, Reservation>,
    removed: Removed,
}

/// Groups that were removed from the data set, by server id, with the contents of each database at that moment. An
/// instance that holds these records has rejoined since.
pub type Removed = BTreeMap<ServerId, BTreeMap<StoredDatabase, Frontier>>;

impl Reservations {
    /// Returns all reservations with their owners.
    pub fn iter(&self) -> impl Iterator<Item = (&Owner, &Reservation)> {
        self.by_owner.iter()
    }

    /// Begins or continues a reservation when an instance of its owner connects. The instance may hold less than the
    /// reservation says, because another instance of the owner may have reported more.
    pub fn attach(
        &mut self,
        owner: Owner,
        instance_id: &InstanceId,
        starts: impl IntoIterator<Item = (StoredDatabase, Start)>,
    ) {
        let one = self.by_owner.entry(owner).or_default();
        (one.away_since_ms, one.has_ended, one.is_announced) = (None, false, false);
        one.reports.retain(|(id, _), _| id != instance_id);
        for (database, start) in starts {
            match start {
                Start::Log { held, base } => {
                    one.filling.remove(&database);
                    let frontier = one
                        .frontiers
                        .entry(database)
                        .or_insert_with(|| held.clone());
                    frontier.meet(&held);
                    frontier.join(&base);
                    assert!(
                        frontier.rows().all(
                            |(origin, high)| high <= held.high(&origin).max(base.high(&origin))
                        ),
                        "a reservation must keep all unpurged log that a new receiver lacks"
                    );
                    // The data in the hello counts as the instance's report, so that other instances cannot advance the
                    // frontier past it.
                    one.reports.insert((instance_id.clone(), database), held);
                }
                Start::State(source) => {
                    one.filling.insert(database);
                    one.frontiers.insert(database, source);
                }
            }
        }
    }

    /// Records what an instance of the owner holds durably. The linked instance that holds least determines the
    /// frontier.
    pub fn report(
        &mut self,
        owner: &Owner,
        instance_id: &InstanceId,
        database: StoredDatabase,
        held: Frontier,
    ) {
        let Some(one) = self.by_owner.get_mut(owner).filter(|one| !one.has_ended) else {
            return;
        };
        one.filling.remove(&database);
        let mut lowest = held.clone();
        one.reports.insert((instance_id.clone(), database), held);
        for ((_, other), held) in &one.reports {
            if *other == database {
                lowest.meet(held);
            }
        }
        let frontier = one.frontiers.entry(database).or_default();
        let before = frontier.clone();
        frontier.join(&lowest);
        assert!(
            frontier.lacks(&before) == 0,
            "a report must not move a frontier back"
        );
        assert!(
            one.reports
                .iter()
                .filter(|((_, other), _)| *other == database)
                .all(|(_, held)| held.lacks(&lowest) == 0),
            "a report must not advance a frontier past a linked instance"
        );
    }

    /// Updates which owners are linked and ends reservations that exceed a limit. To be called once
    /// a second. Returns the reservations that have ended.
    pub fn review(&mut self, input: &ReviewInput<'_>) -> Vec<(Owner, End)> {
        let mut ended = Vec::new();
        let expected = input.peers.iter().filter(|_| input.is_writer);
        for peer in expected {
            // A group that has not connected yet needs the complete log.
            let owner = self.by_owner.entry(Owner::Member(*peer));
            owner.or_insert_with(|| Reservation {
                frontiers: (input.bases)(),
                ..Reservation::default()
            });
        }
        self.by_owner.retain(|owner, one| {
            let linked = input.linked.get(owner);
            one.reports
                .retain(|(id, _), _| linked.is_some_and(|linked| linked.contains(id)));
            if linked.is_some() {
                one.away_since_ms = None;
                return true;
            }
            if one.is_announced && !input.is_writer {
                return true;
            }
            one.is_announced = false;
            if input.has_left(owner) {
                return false;
            }
            let since = *one.away_since_ms.get_or_insert(input.now_ms);
            let away_ms = input.now_ms.saturating_sub(since);
            if !one.has_ended
                && let Some(end) = input.end_of(owner, one, away_ms)
            {
                one.has_ended = true;
                one.frontiers.clear();
                one.filling.clear();
                ended.push((owner.clone(), end));
            }
            // Replicas that do not return are forgotten.
            !(away_ms > input.bounds.absence_max_ms && matches!(owner, Owner::Replica(_)))
        });
        ended
    }

    /// Removes a group from the data set. No log is kept for it any more.
    pub fn remove_member(
        &mut self,
        server_id: ServerId,
        frontiers: BTreeMap<StoredDatabase, Frontier>,
    ) {
        self.by_owner.remove(&Owner::Member(server_id));
        self.removed.insert(server_id, frontiers);
    }

    /// Returns the groups that were removed from the data set.
    pub fn removed(&self) -> &Removed {
        &self.removed
    }

    /// Ends the reservations of replicas that are not in `instance_ids`, because those no longer
    /// exist.
    pub fn retain_replicas(&mut self, instance_ids: &[InstanceId]) {
        self.by_owner.retain(|owner, one| match owner {
            Owner::Member(_) => true,
            Owner::Replica(id) => one.is_linked_here() || instance_ids.contains(id),
        });
    }

    /// Adopts the reservations that the source of this instance has announced. `own` represents
    /// this instance, and `ahead_ms` is how far its clock is ahead of the source's. To be called
    /// before each [`review`](Self::review), because owners that were linked here may have left since.
    pub fn adopt(&mut self, announced: &Self, own: &Owner, ahead_ms: i64) {
        self.removed.clone_from(&announced.removed);
        self.by_owner
            .retain(|owner, one| !one.is_announced || announced.by_owner.contains_key(owner));
        for (owner, theirs) in &announced.by_owner {
            let known = self.by_owner.get(owner);
            if owner == own || known.is_some_and(Reservation::is_linked_here) {
                continue;
            }
            let since = theirs.away_since_ms;
            let one = Reservation {
                away_since_ms: since.map(|since| since.saturating_add_signed(ahead_ms)),
                is_announced: true,
                ..theirs.clone()
            };
            self.by_owner.insert(owner.clone(), one);
        }
    }

    /// Returns the reservations to be announced and stored. They include this instance as `own`,
    /// because it may be a replica after a failover.
    #[must_use]
    pub fn with_own(&self, own: Owner, frontiers: BTreeMap<StoredDatabase, Frontier>) -> Self {
        let mut by_owner = self.by_owner.clone();
        for one in by_owner.values_mut() {
            one.reports.clear();
            one.filling.clear();
        }
        let own_reservation = Reservation {
            frontiers,
            ..Reservation::default()
        };
        by_owner.insert(own, own_reservation);
        Self {
            by_owner,
            removed: self.removed.clone(),
        }
    }

    /// Restores stored reservations after a restart. The file may be older than the last purge, so each frontier is
    /// advanced to the base of its log. That is safe, because a reservation that needed the purged log had ended
    /// before.
    pub fn restore(
        mut written: Self,
        own: &Owner,
        bases: &BTreeMap<StoredDatabase, Frontier>,
        now_ms: u64,
    ) -> Self {
        written.by_owner.remove(own);
        for one in written.by_owner.values_mut() {
            if !one.is_announced {
                one.away_since_ms.get_or_insert(now_ms);
            }
            for (database, base) in bases.iter().filter(|_| !one.has_ended) {
                one.frontiers.entry(*database).or_default().join(base);
            }
        }
        written
    }

    /// Returns the lowest LSN that `lsn_of` gives for an active reservation, or `None` if there is
    /// none.
    pub fn lowest(&self, lsn_of: impl Fn(&Reservation) -> Option<Lsn>) -> Option<Lsn> {
        let kept = self.by_owner.values().filter(|one| !one.has_ended);
        kept.filter_map(lsn_of).min()
    }

    /// Returns what all promotable instances of the local group hold durably of a database, given that this instance
    /// holds `own`. A source keeps the log after this frontier, so that replication can continue after a failover in
    /// this group.
    pub fn held_by_group(
        &self,
        database: StoredDatabase,
        own: &Frontier,
        is_writer: bool,
        now_ms: u64,
    ) -> Frontier {
        let mut held = own.clone();
        for (owner, one) in &self.by_owner {
            let away_ms = one
                .away_since_ms
                .map_or(0, |since| now_ms.saturating_sub(since));
            let may_be_promoted = matches!(owner, Owner::Replica(_))
                && (is_writer || !one.is_announced)
                && !one.has_ended
                && !one.filling.contains(&database)
                && away_ms <= PRESENCE_MS;
            if may_be_promoted {
                held.meet(one.frontier(database));
            }
        }
        held
    }
}

impl Reservation {
    /// Whether an instance of the owner replicates from this instance.
    fn is_linked_here(&self) -> bool {
        !self.is_announced && self.away_since_ms.is_none()
    }
}

impl ReviewInput<'_> {
    /// Returns why a reservation ends after this absence, or `None` if it continues.
    fn end_of(&self, owner: &Owner, one: &Reservation, away_ms: u64) -> Option<End> {
        let (absence_max_ms, bytes_max) = match owner {
            Owner::Member(_) => (
                self.bounds.peer_absence_max_ms,
                self.bounds.peer_log_bytes_max,
            ),
            Owner::Replica(_) => (self.bounds.absence_max_ms, u64::MAX),
        };
        if away_ms > absence_max_ms {
            return Some(End::Absence);
        }
        match (self.kept_bytes)(owner, one) {
            None => Some(End::Room),
            Some(bytes) if bytes > bytes_max => Some(End::Size),
            Some(_) => None,
        }
    }

    /// Whether the owner is a group that no longer belongs to the data set.
    fn has_left(&self, owner: &Owner) -> bool {
        match owner {
            Owner::Member(id) => {
                self.is_writer && self.others.is_some_and(|others| !others.contains(id))
            }
            Owner::Replica(_) => false,
        }
    }
}

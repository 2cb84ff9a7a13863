//! The reservations of this instance. It applies them to its log, announces them to its replicas, and stores them for
//! the next start.
//!
//! ```text
//! Hello, Held ─▶ reservations ─ once a second ─▶ how far the log may be purged
//! announced by the source ─▶ ┘      ├─────────▶ replicas, after any change
//!                                    └─────────▶ file, when a frontier enters another log segment
//! ```

use crate::clock::Now;
use crate::message::{
    FRAME_HEAD, FrameError, Hello, Message, MessageError, Refusal, RefuseCode, Verdict, Welcome,
    check_frame,
};
use crate::reservations::{
    Announcements, Bounds, DurableFrontier, End, Frontier, Owner, Removed, Reservation,
    Reservations, ReviewInput, Start,
};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use tandem_lock::{Mutex, order};
use tandem_merge::{Origins, VersionVector};
use tandem_proto::status::{LinkKind, ReservationStatus};
use tandem_proto::{InstanceId, ServerId, StoredDatabase};
use tandem_store::{Database, Lsn, Store};

/// The reservations of one instance.
#[derive(Debug, Default)]
pub struct ReservationTable {
    state: Mutex<TableState, order::Reservations>,
}

#[derive(Debug, Default)]
struct TableState {
    all: Reservations,
    /// Data that this instance holds durably, by database.
    durable: BTreeMap<StoredDatabase, DurableFrontier>,
    /// The reservations that the source of this instance announced last, and how many milliseconds the local clock is
    /// ahead of the source's.
    announced: Option<(Reservations, i64)>,
    /// Whether `all` includes an announcement. One that has arrived takes effect only with the next review.
    has_adopted: bool,
    /// Reservations as announced to replicas, with a version number.
    outgoing: (u64, Reservations),
    /// Content of the file: the reservations and the removed groups.
    saved: (Vec<SavedReservation>, Removed),
}

/// The fields of a reservation whose change requires rewriting the file.
#[derive(Debug, PartialEq, Eq)]
struct SavedReservation {
    owner: Owner,
    has_ended: bool,
    away_since_ms: Option<u64>,
    /// LSN from which the reservation needs the log of each database.
    needed_from: Vec<Option<Lsn>>,
}

/// This instance and its data set, for decisions about reservations.
#[derive(Debug, Clone, Copy)]
pub struct Membership<'a> {
    /// Id of this instance.
    pub instance_id: &'a InstanceId,
    /// Whether it is the primary of its group. A replica follows the decisions of its source.
    pub is_writer: bool,
    /// Server ids of the other groups that write to the data set; `None` if unknown.
    pub others: Option<&'a [ServerId]>,
    /// The subset of `others` that replicates from this instance.
    pub peers: &'a [ServerId],
    /// Limits for absent receivers.
    pub bounds: Bounds,
}

/// Reason why stored reservations cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The file is shorter than a frame header.
    #[error("the file is shorter than a frame header")]
    Short,
    /// The file is not a valid frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The frame does not decode.
    #[error(transparent)]
    Message(#[from] MessageError),
    /// The frame contains another kind of message.
    #[error("the file contains another type of message")]
    Other,
}

impl ReservationTable {
    /// Loads the bytes that [`save`](Self::save) has written.
    pub fn load(
        saved: &[u8],
        store: &Store,
        instance_id: &InstanceId,
        now: Now,
    ) -> Result<Self, LoadError> {
        let (head, payload) = saved
            .split_first_chunk::<FRAME_HEAD>()
            .ok_or(LoadError::Short)?;
        check_frame(*head, payload)?;
        let Message::Reservations { all, .. } = Message::decode(payload)? else {
            return Err(LoadError::Other);
        };
        let (own, bases) = (own(instance_id), bases(store));
        let state = TableState {
            all: Reservations::restore(*all, &own, &bases, now.wall_ms),
            ..TableState::default()
        };
        Ok(Self {
            state: Mutex::new(state),
        })
    }

    /// Creates or continues the reservation of a receiver that was accepted, and returns its owner.
    /// Returns `None` for receivers without a reservation, and if log that the receiver needs was
    /// purged.
    pub fn attach(&self, store: &Store, hello: &Hello, welcome: &Welcome) -> Option<Owner> {
        let owner = match hello.kind {
            LinkKind::Peer => Owner::Member(hello.server_id),
            LinkKind::Replica => Owner::Replica(hello.instance_id.clone()),
            LinkKind::Handover => return None,
        };
        let (mut starts, mut bases) = (Vec::new(), bases(store));
        for answer in &welcome.databases {
            let start = match &answer.verdict {
                Verdict::Partial => Start::Log {
                    held: held_by(hello, answer.number),
                    base: bases.remove(&answer.number).unwrap_or_default(),
                },
                Verdict::Full(_) => Start::State(Frontier::new(&answer.vv, &answer.origins)),
                Verdict::Refused(refusal) if refusal.code == RefuseCode::LostPlace => return None,
                Verdict::Refused(_) => continue,
            };
            starts.push((answer.number, start));
        }
        let mut state = self.state.lock();
        state.all.attach(owner.clone(), &hello.instance_id, starts);
        Some(owner)
    }

    /// Records what all instances of a receiver's group hold durably.
    pub fn report(
        &self,
        owner: &Owner,
        instance_id: &InstanceId,
        database: StoredDatabase,
        held: Frontier,
    ) {
        let mut state = self.state.lock();
        state.all.report(owner, instance_id, database, held);
    }

    /// Records the reservations that the source of this instance has announced. `clock_ms` is the source's time.
    pub fn set_announced(&self, clock_ms: u64, all: Reservations, now: Now) {
        let ahead_ms = now.wall_ms.cast_signed() - clock_ms.cast_signed();
        self.state.lock().announced = Some((all, ahead_ms));
    }

    /// Returns what all promotable instances of the local group hold durably, to be reported to a source.
    pub fn held_by_group(&self, database: &Database, is_writer: bool, now: Now) -> Frontier {
        let own = self.held_durably(database);
        let state = self.state.lock();
        let number = database.number;
        state
            .all
            .held_by_group(number, &own, is_writer, now.wall_ms)
    }

    /// Whether log is reserved for any other group.
    pub fn has_members(&self) -> bool {
        let state = self.state.lock();
        state
            .all
            .iter()
            .any(|(owner, _)| matches!(owner, Owner::Member(_)))
    }

    /// Returns the records that another group is known to hold durably.
    pub fn held_by_member(&self, member: ServerId, database: StoredDatabase) -> Frontier {
        let state = self.state.lock();
        let mut all = state.all.iter();
        let found = all.find(|(owner, _)| **owner == Owner::Member(member));
        found.map_or_default(|(_, one)| one.frontier(database).clone())
    }

    fn held_durably(&self, database: &Database) -> Frontier {
        let (held, head, is_primary) = {
            let commit = database.commit();
            let held = Frontier::new(&commit.history.vv, &commit.history.origins);
            (held, commit.head(), commit.own().is_some())
        };
        let mut safe_end = database.log.durable();
        if is_primary {
            // A failover discards what its quorum has not committed.
            safe_end = safe_end.min(database.committed_log());
        }
        let mut state = self.state.lock();
        let durable = state.durable.entry(database.number).or_default();
        durable.update(held, head, safe_end).clone()
    }

    /// Updates all reservations. To be called once a second. `linked` contains the instances that replicate from this
    /// one, by owner. Returns the reservations that have ended.
    pub fn review(
        &self,
        store: &Store,
        membership: &Membership<'_>,
        linked: &BTreeMap<Owner, BTreeSet<InstanceId>>,
        now: Now,
    ) -> Vec<(Owner, End)> {
        let own = own(membership.instance_id);
        let held = store
            .opened()
            .map(|database| (database.number, self.held_durably(database)))
            .collect();
        let is_writer = membership.is_writer;
        let mut state = self.state.lock();
        let state = &mut *state;
        match &state.announced {
            Some((announced, ahead_ms)) if !is_writer => {
                state.all.adopt(announced, &own, *ahead_ms);
            }
            _ => state.announced = None,
        }
        state.has_adopted = state.announced.is_some();
        let kept_bytes = |owner: &Owner, one: &Reservation| {
            let mut databases = store.opened();
            databases.try_fold(0, |sum: u64, database| {
                let from = needed_from(database, owner, one)?;
                Some(sum + database.log.written().bytes_since(from))
            })
        };
        let ended = state.all.review(&ReviewInput {
            now_ms: now.wall_ms,
            bounds: membership.bounds,
            is_writer,
            others: membership.others,
            peers: membership.peers,
            linked,
            kept_bytes: &kept_bytes,
            bases: &|| bases(store),
        });
        let outgoing = state.all.with_own(own, held);
        if outgoing != state.outgoing.1 {
            state.outgoing = (state.outgoing.0 + 1, outgoing);
        }
        ended
    }

    /// Passes the reservations to `write` if they have changed since the last successful call. An
    /// outdated file is safe: it can only cause more log to be kept.
    pub fn save(
        &self,
        store: &Store,
        now: Now,
        write: impl FnOnce(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let all = self.state.lock().outgoing.1.clone();
        let summary = |(owner, one): (&Owner, &Reservation)| SavedReservation {
            owner: owner.clone(),
            has_ended: one.has_ended(),
            away_since_ms: one.away_since_ms(),
            needed_from: store
                .opened()
                .map(|database| needed_from(database, owner, one))
                .collect(),
        };
        let summaries = (all.iter().map(summary).collect(), all.removed().clone());
        if summaries == self.state.lock().saved {
            return Ok(());
        }
        let mut bytes = Vec::new();
        encode(&all, now, &mut bytes);
        write(&bytes)?;
        self.state.lock().saved = summaries;
        Ok(())
    }

    /// Appends the reservations if the replica does not have their current version.
    pub fn announce(
        &self,
        (number, link): (&mut u64, &mut Announcements),
        now: Now,
        out: &mut Vec<u8>,
    ) {
        let state = self.state.lock();
        if *number != state.outgoing.0 {
            *number = state.outgoing.0;
            let mut all = Box::new(state.outgoing.1.clone());
            drop(state);
            link.abridge(&mut all);
            let clock_ms = now.wall_ms;
            Message::Reservations { clock_ms, all }.encode(out);
        }
    }

    /// Returns the LSN from which receivers need a database's log, or `None` if no receiver does. A
    /// replica keeps its complete log until it has adopted the reservations of its source.
    pub fn horizon(&self, database: &Database, is_writer: bool) -> Option<Lsn> {
        let state = self.state.lock();
        if !is_writer && !state.has_adopted {
            return Some(Lsn::ZERO);
        }
        // A replica reports a merge only some time after its primary has switched.
        state
            .all
            .lowest(|one| database.needed_by_replica(&held_in(database, one)))
    }

    /// Removes a group from the data set. `frontiers` are the contents of each database at that moment.
    pub fn remove_member(
        &self,
        server_id: ServerId,
        frontiers: BTreeMap<StoredDatabase, Frontier>,
    ) {
        self.state.lock().all.remove_member(server_id, frontiers);
    }

    /// Refuses a group that was removed from the data set and still has its old data, because it would bring back what
    /// other members have discarded or closed. `held` contains the number, origins and version vector of each of its
    /// databases.
    pub fn check_removed<'h>(
        &self,
        server_id: ServerId,
        held: impl IntoIterator<Item = (StoredDatabase, &'h Origins, &'h VersionVector)>,
    ) -> Result<(), Refusal> {
        let state = self.state.lock();
        let Some(frontiers) = state.all.removed().get(&server_id) else {
            return Ok(());
        };
        let is_old = |(number, origins, vv): (StoredDatabase, &Origins, &VersionVector)| {
            // A new volume that has only its own writes shares no origin with the frontier.
            frontiers.get(&number).is_some_and(|frontier| {
                Frontier::new(vv, origins)
                    .rows()
                    .any(|(origin, _)| frontier.knows(&origin))
                    && !frontier.is_reached_by(origins, vv)
            })
        };
        if held.into_iter().any(is_old) {
            return Err(Refusal::of_removed(server_id));
        }
        Ok(())
    }

    /// Whether a replica is linked, or is expected to return.
    pub(crate) fn has_replicas(&self) -> bool {
        let state = self.state.lock();
        let mut owners = state.all.iter();
        owners.any(|(owner, one)| matches!(owner, Owner::Replica(_)) && !one.has_ended())
    }

    /// Returns the groups that were removed from the data set.
    pub fn removed(&self) -> Removed {
        self.state.lock().all.removed().clone()
    }

    /// Ends the reservations of replicas that are not in `instance_ids`, because those no longer
    /// exist.
    pub fn retain_replicas(&self, instance_ids: &[InstanceId]) {
        self.state.lock().all.retain_replicas(instance_ids);
    }

    /// Returns the records of a database that every receiver has confirmed, among those that have confirmed any.
    pub(crate) fn held_by_all(&self, database: StoredDatabase) -> Frontier {
        let state = self.state.lock();
        let frontiers = state.all.iter().map(|(_, it)| it.frontier(database));
        let mut known = frontiers.filter(|it| *it != Frontier::nothing());
        let mut lowest = known.next().cloned().unwrap_or_default();
        for frontier in known {
            lowest.meet(frontier);
        }
        lowest
    }

    /// Describes each reservation.
    pub fn status(&self, store: &Store, now: Now) -> Vec<ReservationStatus> {
        let describe = |(owner, one): (&Owner, &Reservation)| {
            let mut log_bytes = 0;
            let mut needs_full_resync = one.has_ended();
            for database in store.opened() {
                match needed_from(database, owner, one) {
                    _ if one.has_ended() => {}
                    Some(lsn) => log_bytes += database.log.written().bytes_since(lsn),
                    None => needs_full_resync = true,
                }
            }
            ReservationStatus {
                owner: owner.to_string(),
                away_ms: one
                    .away_since_ms()
                    .map(|since| now.wall_ms.saturating_sub(since)),
                log_bytes,
                needs_full_resync,
            }
        };
        self.state.lock().all.iter().map(describe).collect()
    }
}

/// Returns what was purged from the log of each database.
fn bases(store: &Store) -> BTreeMap<StoredDatabase, Frontier> {
    let base = |database: &Arc<Database>| {
        let commit = database.commit();
        let history = &commit.history;
        (
            database.number,
            Frontier::new(&history.base, &history.origins),
        )
    };
    store.opened().map(base).collect()
}

/// Returns the owner that represents this instance in the reservations of its group.
fn own(instance_id: &InstanceId) -> Owner {
    Owner::Replica(instance_id.clone())
}

/// Returns the data that a receiver reported for a database.
fn held_by(hello: &Hello, number: StoredDatabase) -> Frontier {
    let held = hello.databases.iter().find(|held| held.number == number);
    held.map_or_else(Frontier::default, |held| {
        Frontier::new(&held.vv, &held.origins)
    })
}

/// Returns the LSN from which a reservation needs a database's log, or `None` if some of that log
/// was purged.
fn needed_from(database: &Database, owner: &Owner, one: &Reservation) -> Option<Lsn> {
    let held = held_in(database, one);
    match owner {
        Owner::Replica(_) => database.needed_by_replica(&held),
        Owner::Member(_) => database.needed_from(&held),
    }
}

fn held_in(database: &Database, one: &Reservation) -> VersionVector {
    let commit = database.commit();
    one.frontier(database.number)
        .vector(&commit.history.origins)
}

fn encode(all: &Reservations, now: Now, out: &mut Vec<u8>) {
    Message::Reservations {
        clock_ms: now.wall_ms,
        all: Box::new(all.clone()),
    }
    .encode(out);
}

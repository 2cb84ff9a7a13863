//! The source's state for one receiver. The sending task, the task that reads the receiver's messages, and commands
//! such as `WAIT` and `INFO` share it.

use super::progress::{DatabaseProgress, NEVER_ANNOUNCED, ProtocolViolation};
use crate::clock::Now;
use crate::message::{Hello, Message, PREPARING, RECEIVING};
use crate::quorum::{Holding, Vote, VoterReport};
use crate::reservations::{Frontier, Owner};
use crate::session::endpoint::Endpoint;
use crate::session::replicas::repeats_merges;
use crate::session::state::state_weight;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tandem_lock::{Mutex, order};
use tandem_merge::{Dot, Origin, VersionVector};
use tandem_proto::status::quorum::Term;
use tandem_proto::status::{LinkKind, LinkState, ReceiverStatus};
use tandem_proto::{InstanceId, ServerId, StoredDatabase};
use tandem_store::{Database, Lsn};

/// Maximum number of head samples that wait for an ack. Further ones are dropped.
const HEAD_SAMPLES_MAX: usize = 256;
/// Interval at which the ends of the logs are sampled.
const SAMPLE_PERIOD_MS: u64 = 1_000;
/// Bytes of log that a receiver applies in a few milliseconds.
const NEAR_BYTES: u64 = 256 << 10;

/// A receiver that replicates from this instance.
pub struct Receiver {
    /// Purpose of the link.
    pub kind: LinkKind,
    /// Host at which others can reach it.
    pub host: String,
    /// Its client port.
    pub port: u16,
    /// Server id of its group.
    pub server_id: ServerId,
    /// Id of its data directory.
    pub instance_id: InstanceId,
    /// Origin under which it writes.
    pub own: Option<Origin>,
    /// Owner of the reservation that its reports advance; `None` if there is none.
    pub owner: Option<Owner>,
    /// See [`Hello::compares`].
    pub(super) compares: bool,
    /// Whether it gets the steps of merges.
    pub(super) repeats_merges: bool,
    /// Number of records that were sent back to the origin that wrote them.
    echoes: AtomicU64,
    progress: Mutex<BTreeMap<StoredDatabase, DatabaseProgress>, order::Progress>,
    /// The frontiers to which its next `Held` refers; `None` if it runs release 0.3.0, and sends whole ones.
    reported: Option<Mutex<BTreeMap<StoredDatabase, Frontier>, order::Innermost>>,
    /// Partitions that the receiver still had at the handshake, although this instance no longer has them.
    leftovers: Mutex<Vec<StoredDatabase>>,
    /// Databases in which the receiver has records that no view shows, because the session has not begun or has
    /// refused them.
    untracked: Mutex<Vec<StoredDatabase>>,
    last_received_ms: AtomicU64,
    /// When the receiver last made progress, or was not behind.
    moved_ms: AtomicU64,
    is_spare: AtomicBool,
    /// If the source is a leader: its term, and once the receiver has voted, the `is_durable` of its last vote.
    pub(super) voting: Mutex<Option<(Term, Option<bool>)>>,
}

impl std::fmt::Debug for Receiver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Receiver")
            .field("kind", &self.kind)
            .field("instance_id", &self.instance_id)
            .finish_non_exhaustive()
    }
}

/// Consequences of a receiver's message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each wakes other tasks")]
pub struct MessageOutcome {
    /// Whether the lease or a commit point has moved, so that barriers should be checked again.
    pub has_committed: bool,
    /// Whether the receiver has acknowledged something, so that `WAIT` should count again.
    pub is_ack: bool,
    /// Whether the sending task can continue.
    pub may_send: bool,
    /// Whether the receiver has ended the link.
    pub has_ended: bool,
}

impl Receiver {
    /// Creates a receiver from its hello. Others can reach it at `host`.
    pub fn new(hello: &Hello, host: String, owner: Option<Owner>, now: Now) -> Self {
        let filled = hello.databases.iter().filter(|it| !it.vv.is_empty());
        let offered = hello.databases.iter();
        let offered = offered.map(|it| (it.number, Frontier::new(&it.vv, &it.origins)));
        Self {
            kind: hello.kind,
            host,
            port: hello.port,
            server_id: hello.server_id,
            instance_id: hello.instance_id.clone(),
            own: hello.own,
            owner,
            compares: hello.compares,
            repeats_merges: repeats_merges(hello),
            echoes: AtomicU64::new(0),
            progress: Mutex::default(),
            reported: (!hello.version.is_previous()).then(|| Mutex::new(offered.collect())),
            leftovers: Mutex::default(),
            untracked: Mutex::new(filled.map(|it| it.number).collect()),
            last_received_ms: AtomicU64::new(now.uptime_ms),
            moved_ms: AtomicU64::new(now.uptime_ms),
            is_spare: AtomicBool::new(false),
            voting: Mutex::default(),
        }
    }

    pub(super) fn enter(&self, progress: DatabaseProgress) {
        let number = progress.database.number;
        self.progress.lock().insert(number, progress);
    }

    /// Notes that the session has begun, without the `refused` databases.
    pub(super) fn note_begun(&self, refused: &[StoredDatabase]) {
        self.untracked.lock().retain(|it| refused.contains(it));
    }

    /// Runs `with` on the progress in one database.
    pub(super) fn progress<R>(
        &self,
        database: StoredDatabase,
        with: impl FnOnce(&mut DatabaseProgress) -> R,
    ) -> Option<R> {
        self.progress.lock().get_mut(&database).map(with)
    }

    pub(super) fn sent_echoes(&self, count: u64) {
        self.echoes.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the number of records that were sent back to the origin that wrote them. It should be 0.
    pub fn echoes(&self) -> u64 {
        self.echoes.load(Ordering::Relaxed)
    }

    /// Handles a message of the receiver.
    pub fn message(
        &self,
        endpoint: &Endpoint,
        message: Message<'_>,
        now: Now,
    ) -> Result<MessageOutcome, ProtocolViolation> {
        let mut outcome = MessageOutcome::default();
        match message {
            Message::Ack(ack) => {
                let acked = self.progress(ack.database, |progress| {
                    if ack.applied_lsn > progress.applied_lsn {
                        self.moved_ms.store(now.uptime_ms, Ordering::Relaxed);
                        let is_late = progress.database.committed() >= ack.applied_lsn;
                        self.is_spare.store(is_late, Ordering::Relaxed);
                    }
                    progress.acked(&ack)
                });
                outcome.may_send = acked.unwrap_or(Err(NEVER_ANNOUNCED))?;
                outcome.is_ack = true;
                outcome.has_committed = self.count(endpoint, None, ack.database..=ack.database);
                if outcome.has_committed {
                    endpoint.quorum.note_progress(now.uptime_ms);
                }
            }
            Message::Vote {
                asked_ms,
                is_durable,
            } => {
                if let Some((_, asked)) = self.voting.lock().as_mut() {
                    *asked = Some(is_durable);
                }
                let heard_ms = now.uptime_ms.max(1);
                let asked_ms = asked_ms.min(heard_ms);
                let vote = Vote { asked_ms, heard_ms };
                let all = StoredDatabase(0)..=StoredDatabase(u32::MAX);
                outcome.has_committed = self.count(endpoint, Some(vote), all);
            }
            Message::Held { database, held } => {
                self.note_held(endpoint, database, held);
                return Ok(outcome);
            }
            Message::Origins {
                database,
                first,
                origins,
            } => {
                let announced =
                    |progress: &mut DatabaseProgress| progress.announced(first, &origins);
                self.progress(database, announced)
                    .unwrap_or(Err(NEVER_ANNOUNCED))?;
                return Ok(outcome);
            }
            Message::FullBookmark { database, bookmark } => {
                self.progress(database, |it| it.bookmark = Some(bookmark.to_vec()))
                    .ok_or(NEVER_ANNOUNCED)?;
                outcome.may_send = true;
            }
            Message::FullRequest { database, request } => {
                self.progress(database, |progress| progress.requested(request))
                    .unwrap_or(Err(NEVER_ANNOUNCED))?;
                outcome.may_send = true;
            }
            Message::FullDone { database, vv } => {
                self.progress(database, |progress| progress.switched(&vv))
                    .unwrap_or(Err(NEVER_ANNOUNCED))?;
                outcome.may_send = true;
                return Ok(outcome);
            }
            Message::Pong {
                asked_ms: RECEIVING,
                ..
            } => {
                self.moved_ms.store(now.uptime_ms, Ordering::Relaxed);
                let voting = *self.voting.lock();
                if let Some((term, Some(_))) = voting {
                    endpoint
                        .quorum
                        .count_receiving(term, &self.instance_id, now.uptime_ms);
                }
            }
            Message::Pong {
                asked_ms: PREPARING,
                clock_ms,
            } => endpoint.replicas.note_report(&self.instance_id, clock_ms),
            Message::Chain(below) => endpoint.chain.hear_replica(&self.instance_id, below),
            Message::Ping { .. } | Message::Pong { .. } => {}
            Message::Bye { .. } => outcome.has_ended = true,
            _ => return Err(ProtocolViolation("a message that a receiver does not send")),
        }
        self.last_received_ms
            .store(now.uptime_ms, Ordering::Relaxed);
        Ok(outcome)
    }

    fn note_held(&self, endpoint: &Endpoint, database: StoredDatabase, mut held: Frontier) {
        if let Some(reported) = &self.reported {
            let mut reported = reported.lock();
            let whole = reported.entry(database).or_default();
            whole.apply(&held);
            held.clone_from(whole);
        }
        // Update the view before the reservation. Otherwise the log could be purged while the view still lacks these
        // records.
        self.progress(database, |progress| progress.holds_frontier(&held));
        if let Some(owner) = &self.owner {
            let reservations = &endpoint.reservations;
            reservations.report(owner, &self.instance_id, database, held);
        }
    }

    /// Passes the progress of a voter in these databases to the leader's tally.
    fn count(
        &self,
        endpoint: &Endpoint,
        vote: Option<Vote>,
        numbers: RangeInclusive<StoredDatabase>,
    ) -> bool {
        let Some((term, Some(is_durable))) = *self.voting.lock() else {
            return false;
        };
        let holdings: Vec<_> = self
            .progress
            .lock()
            .range(numbers)
            .filter(|(_, progress)| !progress.is_filling())
            .map(|(_, progress)| Holding {
                database: Arc::clone(&progress.database),
                applied_lsn: progress.applied_lsn,
                durable_lsn: progress.durable_lsn,
            })
            .collect();
        let report = VoterReport {
            id: &self.instance_id,
            vote,
            is_durable,
            holdings: &holdings,
        };
        endpoint.quorum.count(term, &report)
    }

    /// Whether a majority had the records of its last ack before it, so that no reply has waited for it. This ends
    /// with the first ack that a commit needs.
    pub fn is_spare(&self) -> bool {
        self.has_voted() && self.is_spare.load(Ordering::Relaxed)
    }

    /// Whether it has voted on this link, and so is not receiving a full resync.
    pub fn has_voted(&self) -> bool {
        matches!(*self.voting.lock(), Some((_, Some(_))))
    }

    /// Samples the ends of the logs. To be called once a second.
    pub(super) fn sample_heads(&self, now: Now) {
        let mut all = self.progress.lock();
        let is_waiting = |it: &DatabaseProgress| it.applied_lsn < it.database.log.written();
        // A full resync may not advance `applied_lsn` during its scan, which must not look like a stall.
        if !all.values().any(is_waiting) || all.values().any(DatabaseProgress::is_filling) {
            self.moved_ms.store(now.uptime_ms, Ordering::Relaxed);
        }
        for progress in all.values_mut() {
            let written = progress.database.log.written();
            if progress.durable_lsn >= written {
                progress.durable_ms = now.uptime_ms;
            } else if progress.head_samples.len() < HEAD_SAMPLES_MAX {
                progress.head_samples.push_back((written, now.uptime_ms));
            }
        }
    }

    /// Whether the receiver has acknowledged a record.
    pub fn holds(&self, database: StoredDatabase, dot: Dot) -> bool {
        self.progress(database, |progress| {
            progress.view.lock().holds(dot.origin, dot.sequence)
        })
        .unwrap_or(false)
    }

    /// Whether another group has confirmed a record. If it is a quorum, it has then committed the record.
    pub fn has_confirmed(&self, database: StoredDatabase, dot: Dot) -> bool {
        self.progress(database, |it| it.confirmed.holds(dot.origin, dot.sequence)) == Some(true)
    }

    /// Returns the records that the receiver has acknowledged; `None` during a full resync, and for the rest of a link
    /// that has overwritten its data.
    pub fn acknowledged(&self, database: &Database) -> Option<VersionVector> {
        let held = database.commit().history.vv.clone();
        self.progress(database.number, |progress| {
            if progress.is_filling() || progress.is_overwritten {
                return None;
            }
            let view = progress.view.lock();
            let mut acknowledged = VersionVector::new();
            for (origin, _) in held.rows() {
                acknowledged.raise(origin, view.high(origin));
            }
            Some(acknowledged)
        })?
    }

    /// Whether the receiver has acknowledged everything that this instance holds of a database.
    pub fn reaches(&self, database: &Database) -> bool {
        let vv = database.commit().history.vv.clone();
        let reaches = |progress: &mut DatabaseProgress| progress.view.lock().reaches(&vv);
        self.progress(database.number, reaches)
            .unwrap_or_else(|| vv.rows().next().is_none())
    }

    /// Whether this instance is known to hold everything that the receiver holds of a database.
    pub fn is_within(&self, database: &Database) -> bool {
        if self.untracked.lock().contains(&database.number) {
            return false;
        }
        let vv = database.commit().history.vv.clone();
        self.progress(database.number, |progress| {
            progress.view.lock().is_within(&vv)
        })
        .unwrap_or(true)
    }

    /// Whether the receiver follows the log of a database, and lacks so little that it will have it in a moment.
    pub fn is_near(&self, database: &Database) -> bool {
        let base = database.commit().history.base.clone();
        let is_near = |progress: &mut DatabaseProgress| {
            let lag = database.log.written().bytes_since(progress.applied_lsn);
            !progress.is_filling() && lag <= NEAR_BYTES && progress.view.lock().reaches(&base)
        };
        self.progress(database.number, is_near) == Some(true) || self.reaches(database)
    }

    /// Whether the receiver has reported these records as durable on all instances of its group.
    pub fn group_holds(&self, database: StoredDatabase, records: &Frontier) -> bool {
        self.progress(database, |it| it.held_by_group.lacks(records) == 0) == Some(true)
    }

    pub(super) fn note_leftover(&self, database: StoredDatabase) {
        self.leftovers.lock().push(database);
    }

    /// Whether the receiver is known to hold records of a database.
    pub fn has_copy(&self, database: StoredDatabase) -> bool {
        let holds_any =
            |it: &mut DatabaseProgress| !it.view.lock().is_within(&VersionVector::new());
        self.leftovers.lock().contains(&database)
            || self.progress(database, holds_any) == Some(true)
    }

    /// Returns the LSN in the local log up to which the receiver holds all records durably.
    pub fn durable_lsn(&self, database: StoredDatabase) -> Lsn {
        self.progress(database, |progress| progress.durable_lsn)
            .unwrap_or(Lsn::ZERO)
    }

    /// Returns the milliseconds since the receiver's last message.
    pub fn idle_ms(&self, now: Now) -> u64 {
        now.since(self.last_received_ms.load(Ordering::Relaxed))
    }

    /// Describes the receiver for `TANDEM STATUS` and `INFO`.
    pub fn status(&self, now: Now) -> ReceiverStatus {
        let all = self.progress.lock();
        let lag = |progress: &DatabaseProgress| {
            let written = progress.database.log.written();
            written.bytes_since(progress.applied_lsn)
        };
        let durable_age = |progress: &DatabaseProgress| {
            if progress.durable_lsn >= progress.database.log.written() {
                0
            } else {
                now.since(progress.durable_ms)
            }
        };
        let lag_records = |progress: &DatabaseProgress| {
            let commit = progress.database.commit();
            progress.view.lock().lacks(&commit.history.vv)
        };
        ReceiverStatus {
            kind: self.kind,
            host: self.host.clone(),
            port: self.port,
            server_id: self.server_id,
            instance_id: self.instance_id.clone(),
            state: all
                .values()
                .map(|progress| progress.state)
                .max_by_key(|state| state_weight(*state))
                .unwrap_or(LinkState::Streaming),
            lag_bytes: all.values().map(lag).sum(),
            lag_records: all.values().map(lag_records).sum(),
            last_ack_ms: self.idle_ms(now),
            last_durable_ms: all.values().map(durable_age).max().unwrap_or(0),
            audit: None,
            echoes: self.echoes(),
            stalled_ms: now
                .since(self.moved_ms.load(Ordering::Relaxed))
                .saturating_sub(SAMPLE_PERIOD_MS),
        }
    }
}

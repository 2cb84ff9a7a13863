//! Acknowledgements of applied and of durable records.

use crate::clock::Now;
use crate::message::{Ack, Hello, HelloDatabase, InstanceIds, Message, Rows};
use crate::previous::has_left_previous;
use crate::reservations::Frontier;
use crate::session::endpoint::Endpoint;
use crate::session::origins::announce_origins;
use crate::session::replicas::encode_report;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tandem_lock::{Mutex, order};
use tandem_merge::VersionVector;
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;
use tandem_store::resync::{Preparation, RepeatedMerges};
use tandem_store::{Database, Lsn};

/// Longest interval between calls of [`Acks::tick`]. It is also called whenever a log has become
/// durable.
pub const ACK_PERIOD_MS: u64 = 250;
/// Interval between pings to the source.
const PING_PERIOD_MS: u64 = 1_000;
/// Age of unsynced records at which the link asks for a sync.
const SYNC_AGE_MS: u64 = 1_000;
/// Largest number of batches that wait for a sync. Beyond it, the two newest are merged.
const PENDING_MAX: usize = 4_096;

/// Progress in one database.
///
/// # Invariants
///
/// `durable_lsn ≤ applied_lsn`, both in the source's log, and neither decreases.
struct DatabaseAcks {
    database: Arc<Database>,
    /// Number of origins that were announced to the source.
    announced: usize,
    /// Version vector in the last ack, or else in the hello.
    acked: VersionVector,
    applied_lsn: Lsn,
    durable_lsn: Lsn,
    /// Batches that are not durable yet: local LSN after the batch, the source's LSN after it, and time of arrival.
    pending: VecDeque<(Lsn, Lsn, u64)>,
    /// Batches beyond the [safe end](Self::safe_end) of the log: local LSN after the batch, the source's LSN after it, and the rows of its ack.
    unwritten: VecDeque<(Lsn, Lsn, Rows)>,
    /// Whether the source is another group, which takes an ack for that of this whole group.
    is_for_group: bool,
    /// Whether a full resync is in progress. Until it switches to the new state, no `Held` report is sent.
    is_filling: bool,
    /// Last report of what the local group holds durably, or else the data in the hello.
    reported: Frontier,
    has_reported: bool,
    /// Last report about the merge that this instance repeats.
    preparation: Preparation,
}

/// Acknowledgements for all databases of a link. The applying thread and the timer share it.
pub struct Acks {
    accounts: Mutex<BTreeMap<StoredDatabase, DatabaseAcks>, order::Acks>,
    /// Times of the last `Held` report and of the last ping.
    last_sent_ms: Mutex<(u64, u64), order::LastAck>,
    kind: LinkKind,
    /// Whether the handshake has shown that the source needs only the changes of a report.
    reads_changes: bool,
    merges: Arc<RepeatedMerges>,
    /// For a replica: the instances below it that it has named last.
    named: Option<Mutex<InstanceIds, order::Innermost>>,
}

impl std::fmt::Debug for Acks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Acks").finish_non_exhaustive()
    }
}

impl Acks {
    pub(super) fn new(hello: &Hello, merges: &Arc<RepeatedMerges>, now: Now) -> Self {
        let is_replica = hello.kind == LinkKind::Replica;
        Self {
            accounts: Mutex::default(),
            last_sent_ms: Mutex::new((now.uptime_ms, now.uptime_ms)),
            kind: hello.kind,
            // Another master may be behind a tunnel, which hides its version.
            reads_changes: is_replica && !hello.version.is_previous(),
            merges: Arc::clone(merges),
            named: is_replica.then(Mutex::default),
        }
    }

    /// Adds a database, of which the hello has `offered` this state.
    pub(super) fn open(
        &self,
        database: &Arc<Database>,
        offered: Option<&HelloDatabase>,
        is_filling: bool,
    ) {
        let account = DatabaseAcks {
            database: Arc::clone(database),
            announced: offered.map_or(0, |it| it.origins.len()),
            acked: offered
                .filter(|_| !is_filling)
                .map_or_default(|it| it.vv.clone()),
            applied_lsn: Lsn::ZERO,
            durable_lsn: Lsn::ZERO,
            pending: VecDeque::new(),
            unwritten: VecDeque::new(),
            is_for_group: self.kind == LinkKind::Peer,
            is_filling,
            reported: offered.map_or_default(|it| Frontier::new(&it.vv, &it.origins)),
            has_reported: false,
            preparation: Preparation::Absent,
        };
        self.accounts.lock().insert(database.number, account);
    }

    /// Appends an ack after everything up to `source_lsn` was applied.
    pub(super) fn applied(
        &self,
        number: StoredDatabase,
        source_lsn: Lsn,
        now: Now,
        out: &mut Vec<u8>,
    ) {
        let mut accounts = self.accounts.lock();
        let Some(account) = accounts.get_mut(&number) else {
            return;
        };
        let (rows, head) = {
            let commit = account.database.commit();
            announce_origins(number, &commit.history.origins, &mut account.announced, out);
            let mut rows = Vec::new();
            for (index, row) in commit.history.vv.rows() {
                if row.high > account.acked.high(index) {
                    rows.push((index, row.high));
                    account.acked.raise(index, row.high);
                }
            }
            (rows, commit.head())
        };
        if account.pending.len() >= PENDING_MAX {
            account.pending.pop_back();
        }
        account.pending.push_back((head, source_lsn, now.uptime_ms));
        account.report_merge(&self.merges, out);
        let awaits_commit = account.is_for_group && account.database.committed() < head;
        if awaits_commit || account.database.log.is_held() || !account.unwritten.is_empty() {
            account.unwritten.push_back((head, source_lsn, rows));
            return account.advance(out);
        }
        account.applied_lsn = account.applied_lsn.max(source_lsn);
        account.settle();
        account.ack(rows, out);
    }

    /// Appends an ack after the new state of a full resync has received everything up to
    /// `source_lsn`.
    pub(super) fn taken(&self, number: StoredDatabase, source_lsn: Lsn, out: &mut Vec<u8>) {
        if let Some(account) = self.accounts.lock().get_mut(&number)
            && source_lsn > account.applied_lsn
        {
            account.applied_lsn = source_lsn;
            account.ack(Vec::new(), out);
        }
    }

    /// Reports that the state of a full resync, with everything up to `source_lsn`, is in use and
    /// durable. The message contains the complete version vector.
    pub(super) fn switched(&self, number: StoredDatabase, source_lsn: Lsn, out: &mut Vec<u8>) {
        let mut accounts = self.accounts.lock();
        let Some(account) = accounts.get_mut(&number) else {
            return;
        };
        {
            let commit = account.database.commit();
            let history = &commit.history;
            announce_origins(number, &history.origins, &mut account.announced, out);
            account.acked = history.vv.clone();
            Message::FullDone {
                database: number,
                vv: (&history.vv).into(),
            }
            .encode(out);
        }
        account.pending.clear();
        account.unwritten.clear();
        account.is_filling = false;
        account.applied_lsn = account.applied_lsn.max(source_lsn);
        account.durable_lsn = account.durable_lsn.max(source_lsn);
        account.ack(Vec::new(), out);
    }

    /// Appends acks for records that have become durable since the last call.
    pub fn durable(&self, out: &mut Vec<u8>) {
        for account in self.accounts.lock().values_mut() {
            account.advance(out);
        }
    }

    /// Whether acks also wait for the commit points of a quorum.
    pub fn follows_commits(&self) -> bool {
        self.kind == LinkKind::Peer
    }

    /// Whether records have become durable that were not acknowledged yet.
    pub fn has_news(&self) -> bool {
        self.accounts.lock().values().any(DatabaseAcks::has_news)
    }

    /// Appends all messages that are due: acks of durable records, a report of what the local group holds durably, and
    /// a ping. `is_writer` says whether this instance is the primary of its group.
    pub fn tick(&self, endpoint: &Endpoint, is_writer: bool, now: Now, out: &mut Vec<u8>) {
        self.durable(out);
        for account in self.accounts.lock().values_mut() {
            account.report_merge(&self.merges, out);
        }
        let mut last_sent_ms = self.last_sent_ms.lock();
        let has_reservation = self.kind != LinkKind::Handover;
        if has_reservation && now.since(last_sent_ms.0) >= ACK_PERIOD_MS {
            last_sent_ms.0 = now.uptime_ms;
            self.held(endpoint, is_writer, now, out);
        }
        if now.since(last_sent_ms.1) >= PING_PERIOD_MS {
            last_sent_ms.1 = now.uptime_ms;
            self.name_replicas(endpoint, out);
            Message::Ping {
                clock_ms: now.wall_ms,
            }
            .encode(out);
        }
    }

    fn name_replicas(&self, endpoint: &Endpoint, out: &mut Vec<u8>) {
        if let Some(named) = &self.named
            && endpoint.chain.source_listens()
        {
            let below = endpoint.chain.below();
            if std::mem::replace(&mut *named.lock(), below.clone()) != below {
                Message::Chain(below).encode(out);
            }
        }
    }

    /// Reports what the local group holds durably. The source keeps its log after that frontier.
    fn held(&self, endpoint: &Endpoint, is_writer: bool, now: Now, out: &mut Vec<u8>) {
        let mut accounts = self.accounts.lock();
        for account in accounts.values_mut().filter(|one| !one.is_filling) {
            let reservations = &endpoint.reservations;
            let held = reservations.held_by_group(&account.database, is_writer, now);
            if account.has_reported && account.reported == held {
                continue;
            }
            let mut changes = held.changes_since(&account.reported);
            if !self.reads_changes && !has_left_previous(&account.database) {
                changes.join(&held);
            }
            (account.reported, account.has_reported) = (held, true);
            Message::Held {
                database: account.database.number,
                held: changes,
            }
            .encode(out);
        }
    }

    /// Whether a received record has been unsynced for so long that the link has to ask for a sync.
    pub fn wants_sync(&self, now: Now) -> bool {
        let accounts = self.accounts.lock();
        let oldest = accounts.values().filter_map(|one| one.pending.front());
        oldest
            .into_iter()
            .any(|(_, _, at)| now.since(*at) >= SYNC_AGE_MS)
    }
}

impl DatabaseAcks {
    /// Appends a report if the preparation of a merge has changed.
    fn report_merge(&mut self, merges: &RepeatedMerges, out: &mut Vec<u8>) {
        let preparation = merges.preparation(self.database.number);
        if std::mem::replace(&mut self.preparation, preparation) != preparation {
            encode_report(self.database.number, preparation, out);
        }
    }

    /// Returns the LSN up to which records can be acknowledged. A crash would lose what a
    /// [held](tandem_store::log::Log::is_held) log has not written, and a failover what a quorum has not committed.
    fn safe_end(&self) -> Lsn {
        if self.is_for_group {
            self.database.committed_log()
        } else {
            self.database.log.written()
        }
    }

    fn has_news(&self) -> bool {
        let is_durable = |(own, source_lsn, _): &(Lsn, Lsn, u64)| {
            *own <= self.database.log.durable() && *source_lsn <= self.applied_lsn
        };
        self.pending.front().is_some_and(is_durable)
            || (self.unwritten.front()).is_some_and(|(own, _, _)| *own <= self.safe_end())
    }

    /// Appends an ack if batches have become safe or durable since the last one.
    fn advance(&mut self, out: &mut Vec<u8>) {
        let (safe_end, before) = (self.safe_end(), self.applied_lsn);
        let mut rows = BTreeMap::new();
        while let Some((_, source_lsn, more)) =
            self.unwritten.pop_front_if(|(own, _, _)| *own <= safe_end)
        {
            self.applied_lsn = self.applied_lsn.max(source_lsn);
            rows.extend(more);
        }
        if self.settle() || self.applied_lsn > before || !rows.is_empty() {
            self.ack(rows.into_iter().collect(), out);
        }
    }

    /// Advances the durable position. Returns whether it has moved.
    fn settle(&mut self) -> bool {
        let (durable, before) = (self.database.log.durable(), self.durable_lsn);
        let is_due = |(own, source_lsn, _): &mut (Lsn, Lsn, u64)| {
            *own <= durable && *source_lsn <= self.applied_lsn
        };
        while let Some((_, source_lsn, _)) = self.pending.pop_front_if(is_due) {
            self.durable_lsn = self.durable_lsn.max(source_lsn);
        }
        self.durable_lsn > before
    }

    fn ack(&self, applied: Rows, out: &mut Vec<u8>) {
        assert!(
            self.durable_lsn <= self.applied_lsn,
            "a record must be applied before it is acknowledged as durable"
        );
        Message::Ack(Ack {
            database: self.database.number,
            applied,
            applied_lsn: self.applied_lsn,
            durable_lsn: self.durable_lsn,
        })
        .encode(out);
    }
}

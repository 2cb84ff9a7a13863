//! Applies the messages of one source in order.

use super::acks::Acks;
use super::delivery::{Delivered, Delivery};
use super::error::ReceiveError;
use super::estimate::Estimate;
use super::incoming::{Incoming, Resync, Switched};
use super::reason::Reason;
use super::voting::{self, Voting};
use crate::clock::Now;
use crate::message::{
    FullMode, Hello, HelloDatabase, Lead, Message, Refusal, Rows, Verdict, Welcome, WelcomeDatabase,
};
use crate::session::chain::Linked;
use crate::session::endpoint::Endpoint;
use crate::session::hearing::{LinkNumber, Stage};
use crate::session::host::Host;
use crate::session::milestone::{Extent, Milestone};
use crate::session::state::{state_of, state_weight};
use std::collections::BTreeMap;
use std::sync::Arc;
use tandem_merge::{ORIGINS_MAX, Origin, Origins, VersionVector};
use tandem_proto::status::quorum::Term;
use tandem_proto::status::transfer::TransferStatus;
use tandem_proto::status::{LinkKind, LinkState};
use tandem_proto::{InstanceId, ServerId, StoredDatabase};
use tandem_store::database::OriginMap;
use tandem_store::resync::{Chunk, FullResync};
use tandem_store::{Lsn, StoreError};

/// Changes since the last call of [`ReceiverSession::take_progress`].
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the events are independent")]
pub struct Progress {
    /// Records applied.
    pub applied: u64,
    /// Records that were present already.
    pub duplicates: u64,
    /// Databases whose logs have grown.
    pub appended: Vec<StoredDatabase>,
    /// Databases, each with the LSN in the source's log up to which it was received.
    pub received: Vec<(StoredDatabase, Lsn)>,
    /// Full resyncs that are complete.
    pub switched: Vec<Switched>,
    /// Whether a commit point has moved.
    pub has_committed: bool,
    /// Whether a full resync has started from the beginning.
    pub has_begun_resync: bool,
    /// Whether the local log has grown by the steps of a merge.
    pub has_logged_steps: bool,
    /// Whether a database has switched to a state that the source has merged.
    pub has_repeated_merge: bool,
    /// The full resync that the next hello has to request.
    pub needed_resync: Option<FullMode>,
    /// New status of the link.
    pub status: Option<(LinkState, Reason)>,
    /// Progress of the full resyncs that run. It is set together with `status`.
    pub transfer: Option<TransferStatus>,
}

/// The receiver's session for one connection. Dropping it pauses full resyncs that are not
/// complete.
pub struct ReceiverSession {
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) kind: LinkKind,
    source_id: InstanceId,
    source_run: u64,
    /// Keeps the source of a replica in its [chain](Endpoint::chain).
    _followed: Option<Arc<Linked>>,
    /// The group of a replica in Async mode.
    pub(super) async_group: Option<ServerId>,
    /// The parts of a joint write that have arrived.
    pub(super) parts: Vec<(StoredDatabase, Lsn, Vec<u8>)>,
    pub(super) databases: BTreeMap<StoredDatabase, Incoming>,
    refused: BTreeMap<StoredDatabase, Refusal>,
    pub(super) acks: Arc<Acks>,
    pub(super) progress: Progress,
    /// False once a step has failed, which may have left a full resync half changed.
    pub(super) may_pause: bool,
    pub(super) estimate: Estimate,
    /// Present if the source is a leader.
    voting: Option<Voting>,
    /// The term of that leader, and the number under which the elector knows this link.
    heard: Option<(Term, LinkNumber)>,
    /// For a link within the group: the promised term and the term led at its start. It ends when either changes.
    tenure: Option<(Term, Option<Term>)>,
}

impl std::fmt::Debug for ReceiverSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReceiverSession")
            .field("source_id", &self.source_id)
            .finish_non_exhaustive()
    }
}

impl ReceiverSession {
    /// Begins a session after the handshake. Returns an error if the source refuses all databases.
    pub fn begin(
        host: &dyn Host,
        endpoint: &Arc<Endpoint>,
        (hello, welcome): (&Hello, &Welcome),
        now: Now,
    ) -> Result<Self, ReceiveError> {
        let quorum = &endpoint.quorum;
        let mut tenure = quorum.tenure();
        let mut voting = None;
        if hello.kind == LinkKind::Replica {
            voting = voting::join(host.store(), endpoint, hello, welcome)?;
            tenure = match welcome.lead {
                Lead::Quorum(term) => (term, None),
                _ => Default::default(),
            };
        }
        let is_unwanted = hello.kind == LinkKind::Handover && !quorum.accepts_records_of(welcome);
        let is_replica = hello.kind == LinkKind::Replica;
        let is_async_replica = is_replica && voting.is_none();
        let mut session = Self {
            endpoint: Arc::clone(endpoint),
            kind: hello.kind,
            source_run: welcome.run,
            _followed: is_replica.then(|| endpoint.chain.link_source(&welcome.instance_id)),
            async_group: is_async_replica.then_some(welcome.server_id),
            source_id: welcome.instance_id.clone(),
            parts: Vec::new(),
            databases: BTreeMap::new(),
            refused: BTreeMap::new(),
            acks: Arc::new(Acks::new(hello, &endpoint.merges, now)),
            progress: Progress::default(),
            may_pause: true,
            estimate: Estimate::default(),
            voting,
            heard: None,
            tenure: (hello.kind != LinkKind::Peer).then_some(tenure),
        };
        for answer in welcome.databases.iter().filter(|_| !is_unwanted) {
            if let Verdict::Refused(refusal) = &answer.verdict {
                session.refused.insert(answer.number, refusal.clone());
            } else {
                let mut offered = hello.databases.iter();
                let offered = offered.find(|held| held.number == answer.number);
                session.begin_database(host, answer, offered, now)?;
                // The view also filters what is sent to the source, so it must not have what the source may lack.
                if !(host.store().is_partitioned() && answer.repeats(hello)) {
                    let incoming = session.incoming(answer.number)?;
                    for (index, row) in incoming.source.rows() {
                        incoming.view.lock().raise_index(index, row.high);
                    }
                }
            }
        }
        if session.databases.is_empty()
            && let Some(refusal) = session.refused.values().next()
        {
            return Err(refusal.clone().into());
        }
        // Records of a small database may arrive before the scan of a large one begins.
        session.mark_unfinished_if_empty(host)?;
        session.drop_needless_resyncs(hello.kind);
        session.update_status();
        if session.voting.is_some() {
            let (term, _) = tenure;
            session.heard = Some((term, endpoint.hearing.open(term, now.uptime_ms)));
        }
        Ok(session)
    }

    /// Begins a database, of which the hello has `offered` this state.
    fn begin_database(
        &mut self,
        host: &dyn Host,
        answer: &WelcomeDatabase,
        offered: Option<&HelloDatabase>,
        now: Now,
    ) -> Result<(), ReceiveError> {
        let database = host
            .store()
            .database(answer.number)?
            .ok_or(ReceiveError::Unexpected(
                "a database that does not exist here",
            ))?;
        let mut map = OriginMap::default();
        for (_, origin) in answer.origins.iter() {
            database.announce(&mut map, origin);
        }
        let source = map.vector(answer.vv.rows()).map_err(StoreError::from)?;
        let endpoint = &self.endpoint;
        let view = endpoint.view(&self.source_id, self.source_run, answer.number);
        let full_resync = match answer.verdict {
            Verdict::Full(mode) => Some(Box::new(Resync::new(mode, now))),
            _ => None,
        };
        if full_resync.is_some() {
            let highs = source.rows().map(|(_, row)| row.high);
            let records = highs.fold(0, u64::saturating_add);
            self.estimate.add_database(answer.number, records);
        }
        self.acks.open(database, offered, full_resync.is_some());
        let incoming = Incoming {
            database: Arc::clone(database),
            map,
            view,
            goal: source.clone(),
            source,
            state: state_of(&answer.verdict),
            full_resync,
        };
        self.databases.insert(answer.number, incoming);
        self.note_received(answer.number, Lsn::ZERO);
        Ok(())
    }

    /// Returns the acknowledgements, which the caller's timer shares.
    pub fn acks(&self) -> &Arc<Acks> {
        &self.acks
    }

    /// Returns the changes since they were last taken.
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Takes the changes, including those of a message that failed.
    pub fn take_progress(&mut self) -> Progress {
        std::mem::take(&mut self.progress)
    }

    /// Returns how many records of the source are missing here.
    pub fn lag_records(&self) -> u64 {
        let lacks = |incoming: &Incoming| incoming.lacks(&incoming.source);
        self.databases.values().map(lacks).sum()
    }

    /// Whether everything that the source held at the handshake has been received, except for refused databases.
    pub fn is_complete(&self) -> bool {
        self.databases.values().all(Incoming::is_complete)
    }

    /// Whether a full resync is in progress.
    pub fn is_resyncing(&self) -> bool {
        self.databases.values().any(|one| one.full_resync.is_some())
    }

    /// Waits until the background thread has merged all received objects.
    pub fn settle(&self) {
        let resyncs = self
            .databases
            .values()
            .filter_map(|one| one.full_resync.as_deref());
        resyncs
            .filter_map(|one| one.full.as_ref())
            .for_each(FullResync::settle);
    }

    /// Sets the link's status to that of the database with the most severe state.
    pub(super) fn update_status(&mut self) {
        let states = self.databases.values().map(|incoming| incoming.state);
        let refusals = self
            .refused
            .values()
            .map(|refusal| state_of(&Verdict::Refused(refusal.clone())));
        let state = states.chain(refusals).max_by_key(|one| state_weight(*one));
        let reason = self.refused.values().next().map_or_else(
            || self.full_resync_reason(),
            |refusal| Reason::Text(refusal.reason.clone()),
        );
        self.progress.status = Some((state.unwrap_or(LinkState::Streaming), reason));
        self.progress.transfer = if self.is_resyncing() {
            self.estimate.status()
        } else {
            None
        };
    }

    /// Handles a message of the source and appends the answer. Blocks on file access.
    pub fn message(
        &mut self,
        host: &dyn Host,
        message: Message<'_>,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        self.step(host, now, out, |session, out| {
            session.dispatch(host, message, now, out)
        })?;
        if let Some((_, number)) = self.heard {
            let hearing = &self.endpoint.hearing;
            hearing.note_message(number, self.stage(), now.uptime_ms);
        }
        Ok(())
    }

    fn stage(&self) -> Stage {
        if self.voting.as_ref().is_some_and(|it| it.has_voted) {
            Stage::Voting
        } else if self.refused.is_empty() {
            Stage::Filling
        } else {
            Stage::Refused
        }
    }

    /// Tells the elector that the link has ended, and that the leader had written all records of this voter.
    pub(super) fn end_hearing(&self) {
        let Some((term, number)) = self.heard else {
            return;
        };
        let hearing = &self.endpoint.hearing;
        hearing.close(number);
        // With `appendfsync always`, a power loss can take records that the leader has sent, without making it doubtful.
        if self.stage() != Stage::Voting || self.must_sync() {
            return;
        }
        let extent = |it: &Incoming| Extent::of(&it.database, &it.database.commit().history.vv);
        let extents = self.databases.values().filter_map(extent).collect();
        // After another promise, the records may be from another instance.
        if self.endpoint.quorum.promised() == term {
            let leader = &self.source_id;
            let milestone = Milestone::of_link(self.source_run, term, leader.clone(), extents);
            hearing.leave_milestone(leader.clone(), milestone);
        }
    }

    /// Runs work that a promise of a later term would forbid, and then votes if that is due.
    pub(super) fn step(
        &mut self,
        host: &dyn Host,
        now: Now,
        out: &mut Vec<u8>,
        work: impl FnOnce(&mut Self, &mut Vec<u8>) -> Result<(), ReceiveError>,
    ) -> Result<(), ReceiveError> {
        let quorum = Arc::clone(&self.endpoint.quorum);
        let _promises = self.tenure.map(|_| quorum.hold_promises());
        if self.tenure.is_some_and(|tenure| tenure != quorum.tenure()) {
            return Err(ReceiveError::Fenced);
        }
        work(self, out).inspect_err(|_| self.may_pause = false)?;
        if self.estimate.sample(now.uptime_ms) && self.is_resyncing() {
            self.update_status();
        }
        let may_vote =
            self.voting.as_ref().is_some_and(Voting::is_asked) && self.has_caught_up(host);
        match self.voting.as_mut().filter(|_| may_vote) {
            Some(voting) => voting.vote(&quorum, host.store(), now, out),
            None => Ok(()),
        }
    }

    /// Whether the leader counts records only once they are synced.
    pub fn must_sync(&self) -> bool {
        (self.voting.as_ref()).is_some_and(|it| it.is_durable || it.has_voted_durable)
    }

    fn has_caught_up(&self, host: &dyn Host) -> bool {
        let is_whole = |it: &Incoming| !it.database.has_holes() && it.database.log.check().is_ok();
        // A voter that has caught up in this term has all that earlier terms committed, and its acks of a database
        // count only after its full resync. So it may vote while a partition is still arriving.
        let is_in_step = self.endpoint.quorum.is_in_step();
        let is_unseen = |it: &Incoming| !it.database.place().is_written();
        let is_ready = |it: &Incoming| it.is_complete() || (is_in_step && is_unseen(it));
        self.refused.is_empty()
            && self.databases.values().all(is_ready)
            && self.databases.values().all(is_whole)
            && !host.has_unfinished_resync()
    }

    /// Notes that a database has the source's log up to this LSN, unless its state is being replaced.
    pub(super) fn note_received(&mut self, number: StoredDatabase, lsn: Lsn) {
        let incoming = self
            .databases
            .get(&number)
            .filter(|it| it.full_resync.is_none());
        if let Some((voting, incoming)) = self.voting.as_mut().zip(incoming) {
            voting.received(&incoming.database, lsn);
        }
    }

    fn dispatch(
        &mut self,
        host: &dyn Host,
        message: Message<'_>,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        match message {
            Message::Beacon {
                sent_ms,
                is_voter,
                is_durable,
            } => {
                if let Some(voting) = &mut self.voting {
                    voting.beacon(sent_ms, is_voter, is_durable);
                }
                Ok(())
            }
            Message::Committed { database, lsn } => {
                if let Some((voting, incoming)) =
                    self.voting.as_mut().zip(self.databases.get(&database))
                {
                    self.progress.has_committed |= voting.committed(&incoming.database, lsn);
                }
                Ok(())
            }
            Message::Origins {
                database,
                first,
                origins,
            } => self.announced(host, database, (first, &origins), now),
            Message::Records {
                database,
                lsn,
                packed,
            } => self.records(host, database, (lsn, packed), now, out),
            Message::Part {
                database,
                lsn,
                is_last,
                record,
            } => {
                self.parts.push((database, lsn, record.to_vec()));
                self.take_parts(host, is_last, now, out)
            }
            // A database that the source has opened since the handshake is announced with its first origin.
            Message::Head { database, rows, .. }
                if rows.is_empty() && !self.databases.contains_key(&database) =>
            {
                Ok(())
            }
            Message::Head {
                database,
                lsn,
                rows,
                ..
            } => self.head(database, lsn, &rows, now, out),
            Message::FullBegin {
                database,
                mode,
                bytes,
                history,
            } => self.full_begin(host, database, mode, (bytes, history)),
            Message::FullQuery { database } => self.full_query(database, now, out),
            Message::FullResumed { database } => self.full_resumed(database),
            Message::FullOutline { database, outline } => self.full_outline(database, outline, out),
            Message::FullPart { database, packed } => self.full_part(database, packed),
            Message::FullSlice {
                database,
                first,
                last,
                vv,
                packed,
            } => {
                self.full_slice(database, Chunk { first, last, vv }, packed, now)?;
                // An ack that was withheld for lack of room may be due now.
                self.catch_up(host, database, 0, now, out)
            }
            Message::FullEnd { database, vv } => self.full_end(host, database, &vv, now, out),
            _ => Err(ReceiveError::Unexpected(
                "a message that a source does not send",
            )),
        }
    }

    pub(super) fn incoming(
        &mut self,
        number: StoredDatabase,
    ) -> Result<&mut Incoming, ReceiveError> {
        self.databases
            .get_mut(&number)
            .ok_or(ReceiveError::Unexpected(
                "a message for a database that it has not announced",
            ))
    }

    fn announced(
        &mut self,
        host: &dyn Host,
        number: StoredDatabase,
        (first, origins): (u32, &[Origin]),
        now: Now,
    ) -> Result<(), ReceiveError> {
        if !self.databases.contains_key(&number) && first == 0 {
            // The source has opened this database after the handshake.
            let answer = WelcomeDatabase {
                number,
                origins: Origins::default(),
                vv: VersionVector::new(),
                verdict: Verdict::Partial,
            };
            self.begin_database(host, &answer, None, now)?;
        }
        let incoming = self.incoming(number)?;
        if incoming.map.len() != first as usize {
            return Err(ReceiveError::Unexpected("origins out of order"));
        }
        let known = incoming.database.commit().history.origins.len();
        if known + origins.len() > ORIGINS_MAX {
            return Err(ReceiveError::Unexpected(
                "more origins than a database can have",
            ));
        }
        for origin in origins {
            incoming.database.announce(&mut incoming.map, *origin);
        }
        if let Some(resync) = &mut incoming.full_resync
            && let Some(full) = &mut resync.full
        {
            full.learn(&incoming.map);
        }
        Ok(())
    }

    fn records(
        &mut self,
        host: &dyn Host,
        number: StoredDatabase,
        (lsn, packed): (Lsn, &[u8]),
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        let async_group = self.async_group;
        let merges = &Arc::clone(&self.endpoint.merges);
        let incoming = self.incoming(number)?;
        if incoming.full_resync.is_some() {
            return self.full_records(host, number, (lsn, packed), now, out);
        }
        let database = Arc::clone(&incoming.database);
        let delivery = Delivery {
            host,
            incoming,
            merges,
            async_group,
        };
        let mut delivered = Delivered::default();
        let outcome = delivery.run(packed, &mut delivered);
        self.progress.needed_resync = outcome.as_ref().err().and_then(|it| it.remedy(self.kind));
        self.progress.has_repeated_merge |= delivered.has_merged;
        self.progress.applied += delivered.applied;
        self.progress.duplicates += delivered.duplicates;
        self.progress.appended.push(number);
        database.begin_flush(delivered.end)?;
        outcome?;
        self.acknowledge(number, lsn, now, out);
        Ok(())
    }

    /// Handles a report about the source's position.
    fn head(
        &mut self,
        number: StoredDatabase,
        lsn: Lsn,
        rows: &Rows,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        let incoming = self.incoming(number)?;
        for (index, high) in rows {
            let index = incoming
                .map
                .get(*index)
                .ok_or(ReceiveError::Unexpected("a row of an unannounced origin"))?;
            incoming.source.raise(index, *high);
            incoming.view.lock().raise_index(index, *high);
        }
        self.acknowledge(number, lsn, now, out);
        Ok(())
    }

    pub(super) fn acknowledge(
        &mut self,
        number: StoredDatabase,
        lsn: Lsn,
        now: Now,
        out: &mut Vec<u8>,
    ) {
        self.progress.received.push((number, lsn));
        self.note_received(number, lsn);
        self.acks.applied(number, lsn, now, out);
    }
}

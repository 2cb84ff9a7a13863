//! Sends one database to one receiver.
//!
//! ```text
//! Stream        log ─ filter by view ─▶ Records
//! full resync   Waiting ─ has its permit ─▶ Scan ─ all sent ─▶ Log (unfiltered) ─ switched ─▶ Stream
//! ```
//!
//! A receiver is first asked for its bookmark, and also gets the log during the scan.

mod full_resync;
mod parts;

pub(super) use parts::{ready_joint, send_joint};

use super::receiver::Receiver;
use super::scanning::Scanning;
use super::settings::{BatchSizes, BeginScan};
use super::survivors::Survivors;
use crate::message::{FRAME_BYTES_MAX, FullMode, Message, RecordsFrame, Verdict};
use crate::session::endpoint::{Endpoint, Permit};
use crate::session::origins::announce_origins;
use crate::session::view::{SharedView, View};
use std::sync::{Arc, OnceLock};
use tandem_merge::record::{peek, without_merge_step};
use tandem_merge::{Dot, OriginIndex, VersionVector};
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkState;
use tandem_store::database::Sending;
use tandem_store::log::{Class, Joint, LogReader, ReadError, RecentBudget};
use tandem_store::{Database, Lsn, StoreError};

/// Size limit of records on a link. Only logs of releases without a record limit contain larger ones.
const LOG_RECORD_MAX: usize = FRAME_BYTES_MAX - (1 << 20);

/// Reason why a database cannot be sent any further.
#[derive(Debug, thiserror::Error)]
pub enum FeedError {
    /// Log that the receiver needs was purged.
    #[error("lost place: log that the receiver needs was purged")]
    LostPlace,
    /// The log could not be read.
    #[error(transparent)]
    Read(ReadError),
    /// A record in the log does not decode.
    #[error(transparent)]
    Decode(#[from] tandem_merge::DecodeError),
    /// The state could not be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The state was replaced by another full resync during the scan.
    #[error("the state of the source was replaced during the full resync")]
    Replaced,
    /// A partition that was absent at the handshake is arriving.
    #[error("a partition has returned to the source")]
    Returned,
    /// The source has begun or stopped to lead since the handshake.
    #[error("the primary has changed")]
    TermOver,
    /// The receiver has all records up to a hole of the source.
    #[error("all records before a hole in its log were sent")]
    Hole,
}

impl From<ReadError> for FeedError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Purged { .. } => Self::LostPlace,
            other => Self::Read(other),
        }
    }
}

/// The work that a session could do now, from the least to the most expensive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Backlog {
    /// Nothing can be sent.
    Empty,
    /// Records can be sent, and all of them are in memory.
    InMemory,
    /// The next step may read files, or wait for a scan.
    OnDisk,
}

/// Stage of the transfer.
enum Stage {
    /// Sends the records that the receiver lacks.
    Stream,
    /// Waits for the receiver's bookmark, and for a permit if other full resyncs are in progress.
    Waiting(FullMode),
    /// Sends all objects.
    Scan(Scanning),
    /// Waits until the scanned objects are committed. Has the version vector at the end of the scan.
    Scanned(VersionVector),
    /// Sends all records since the start of the scan.
    Log,
}

/// The kind of receiver, which decides whether it gets uncommitted records in quorum mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    /// A replica of the leader gets all of them.
    Follower,
    /// A candidate that fetches records by a handover gets all of them, too.
    Candidate,
    /// Others could not discard a record, so they get only committed ones.
    Outsider,
}

/// A part of a joint write that was read, and not sent yet.
struct Part {
    joint: Joint,
    /// LSN of its first byte.
    start: Lsn,
    record: Vec<u8>,
    /// For each database of the joint write, an LSN after its part.
    ends: OnceLock<Vec<Lsn>>,
}

/// One database that is sent to one receiver.
///
/// # Invariants
///
/// Records are sent in log order, only while the window is open, and after their origins were announced.
pub(super) struct Feed {
    database: Arc<Database>,
    view: SharedView,
    reader: LogReader,
    /// Number of origins that were announced to the receiver.
    announced: usize,
    /// LSN in the last `Head` or `Records`.
    passed_lsn: Lsn,
    /// Version vector in the last `Head`, or else in the welcome.
    announced_vv: VersionVector,
    /// Whether a `Head` is due even if nothing has changed.
    owes_head: bool,
    /// Index of the origin under which the receiver writes.
    own: Option<OriginIndex>,
    stage: Stage,
    /// Whether `FullQuery` was sent.
    has_queried: bool,
    /// Version vector at the start of the scan, and the records that were sent since.
    logged: VersionVector,
    /// Set once damage was skipped. The link then restarts after the repair, in case the damage hid further records.
    survivors: Option<Survivors>,
    sizes: BatchSizes,
    audience: Audience,
    /// End of the log when the link began or the scan ended. It covers all that the receiver got by other means.
    floor: Lsn,
    /// Registered while the database is sent to another group.
    _sending: Option<Sending>,
    /// The permit of `Endpoint::voter_turn`, held until the voter has completed its full resync of a partition.
    turn: Option<Permit>,
    /// Present if new records are kept in memory for the receiver.
    budget: Option<RecentBudget>,
    /// Whether the receiver gets the parts of a joint write together.
    joins_parts: bool,
    /// The joint write of which the next record is a part.
    noted: Option<Joint>,
    /// A record that waits for the other parts. Nothing after it is read meanwhile.
    part: Option<Part>,
}

impl Feed {
    pub(super) fn new(
        database: &Arc<Database>,
        view: SharedView,
        verdict: &Verdict,
        announced: usize,
        sizes: BatchSizes,
        (audience, sending): (Audience, Option<Sending>),
    ) -> Result<Self, FeedError> {
        let (head, floor, vv) = {
            let commit = database.commit();
            (
                commit.head(),
                database.last_record(),
                commit.history.vv.clone(),
            )
        };
        let (stage, lsn) = match verdict {
            Verdict::Full(mode) => {
                database.flush_all()?;
                (Stage::Waiting(*mode), database.log.written())
            }
            // Writes wait for this receiver, so it skips the search for its first record if it lacks none.
            _ if audience == Audience::Follower && view.lock().reaches(&vv) => {
                database.flush(head)?;
                (Stage::Stream, head)
            }
            _ => (Stage::Stream, start_lsn(database, &view.lock())),
        };
        Ok(Self {
            database: Arc::clone(database),
            view,
            reader: LogReader::open(Arc::clone(&database.log), lsn)?,
            announced,
            passed_lsn: lsn,
            announced_vv: VersionVector::new(),
            owes_head: false,
            own: None,
            stage,
            has_queried: false,
            logged: VersionVector::new(),
            sizes,
            survivors: None,
            audience,
            floor,
            _sending: sending,
            turn: None,
            budget: None,
            joins_parts: false,
            noted: None,
            part: None,
        })
    }

    /// Notes the version vector in the welcome, so that the first `Head` does not repeat it.
    pub(super) fn note_welcome(&mut self, vv: &VersionVector) {
        if matches!(self.stage, Stage::Stream) {
            self.announced_vv.clone_from(vv);
            self.owes_head = !vv.is_empty();
        }
    }

    /// Keeps new records in memory until they are sent, once the log is streamed.
    pub(super) fn keep_recent(&mut self, budget: RecentBudget) {
        self.budget = Some(budget);
    }

    /// Returns the LSN that is sent next.
    pub(super) fn lsn(&self) -> Lsn {
        self.part.as_ref().map_or(self.reader.lsn(), |it| it.start)
    }

    /// Returns the LSN up to which the log can be sent.
    fn limit(&self) -> Lsn {
        match self.audience {
            Audience::Follower | Audience::Candidate => self.database.log.written(),
            Audience::Outsider => self.database.committed_log(),
        }
    }

    /// Returns the commit point, unless it is below `floor` or a full resync runs, and the end of the sent records.
    pub(super) fn commit_point(&self) -> (Option<Lsn>, Lsn) {
        let lsn = self.database.committed();
        let is_usable = matches!(self.stage, Stage::Stream) && lsn >= self.floor;
        (
            is_usable.then_some(lsn),
            self.lsn().min(self.database.last_record()),
        )
    }

    fn needs_turn(&self) -> bool {
        let place = self.database.place();
        self.audience == Audience::Follower && !place.is_written() && !place.is_absent()
    }

    fn can_send_log(&self, receiver: &Receiver) -> bool {
        self.reader.lsn() < self.limit()
            && self.part.is_none()
            && receiver.progress(self.database.number, |it| it.window.is_open()) == Some(true)
    }

    /// Whether data can be sent now.
    pub(super) fn is_ready(&self, endpoint: &Endpoint, receiver: &Receiver) -> bool {
        let number = self.database.number;
        let has_log = || self.can_send_log(receiver);
        match &self.stage {
            Stage::Waiting(_) if !self.has_queried => true,
            Stage::Waiting(_) => {
                let has_bookmark = receiver.progress(number, |it| it.bookmark.is_some());
                has_bookmark == Some(true)
                    && endpoint.full_resyncs.is_free()
                    && (!self.needs_turn() || endpoint.voter_turn.is_free())
            }
            Stage::Scan(scanning) => scanning.is_ready(receiver) || has_log(),
            Stage::Scanned(_) => {
                self.audience != Audience::Outsider || self.database.committed() >= self.floor
            }
            Stage::Stream => has_log(),
            Stage::Log => has_switched(number, receiver) || has_log(),
        }
    }

    fn is_in_memory(&self, limit: Lsn) -> bool {
        matches!(self.stage, Stage::Stream) && self.reader.is_in_memory(limit)
    }

    /// Appends the next batch to `out` if it is in memory. Returns the work that remains.
    pub(super) fn step_in_memory(
        &mut self,
        endpoint: &Endpoint,
        receiver: &Receiver,
        out: &mut Vec<u8>,
    ) -> Result<Backlog, FeedError> {
        if !self.is_ready(endpoint, receiver) {
            return Ok(Backlog::Empty);
        }
        let limit = self.limit();
        if !self.is_in_memory(limit) {
            return Ok(Backlog::OnDisk);
        }
        self.records(receiver, limit, out)?;
        Ok(if !self.can_send_log(receiver) {
            Backlog::Empty
        } else if self.is_in_memory(self.limit()) {
            Backlog::InMemory
        } else {
            Backlog::OnDisk
        })
    }

    /// Appends the next batch to `out`. Returns whether there was any work.
    pub(super) fn step(
        &mut self,
        endpoint: &Endpoint,
        receiver: &Receiver,
        begin_scan: BeginScan,
        out: &mut Vec<u8>,
    ) -> Result<bool, FeedError> {
        if !self.is_ready(endpoint, receiver) {
            return Ok(false);
        }
        let number = self.database.number;
        match &self.stage {
            Stage::Waiting(_) if !self.has_queried => {
                self.has_queried = true;
                self.announce(receiver, out)?;
                Message::FullQuery { database: number }.encode(out);
            }
            Stage::Waiting(mode) => {
                let mode = *mode;
                let Some(permit) = endpoint.full_resyncs.take() else {
                    return Ok(false);
                };
                if self.needs_turn() {
                    let Some(turn) = endpoint.voter_turn.take() else {
                        return Ok(false);
                    };
                    self.turn = Some(turn);
                }
                let source = self.open_source(mode, endpoint, receiver, out)?;
                let scan = begin_scan(source, number, self.sizes.chunk_bytes)?;
                self.stage = Stage::Scan(Scanning::new(number, scan, self.sizes, permit));
            }
            Stage::Scan(_) => self.scan(receiver, out)?,
            Stage::Scanned(vv) => {
                let vv = vv.into();
                // Origins are announced before the version vector that refers to them.
                self.announce(receiver, out)?;
                let database = number;
                Message::FullEnd { database, vv }.encode(out);
                self.stage = Stage::Log;
            }
            Stage::Log if has_switched(number, receiver) => {
                (self.stage, self.turn) = (Stage::Stream, None);
                let streams = LinkState::Streaming;
                receiver.progress(number, |progress| progress.state = streams);
            }
            Stage::Stream => {
                if let Some(budget) = &self.budget {
                    self.reader.keep_recent(budget);
                }
                self.records(receiver, self.limit(), out)?;
            }
            Stage::Log => self.records(receiver, self.limit(), out)?,
        }
        Ok(true)
    }

    /// Appends a batch of the records up to `limit`, after announcing their origins.
    fn records(
        &mut self,
        receiver: &Receiver,
        limit: Lsn,
        out: &mut Vec<u8>,
    ) -> Result<(), FeedError> {
        let view = self.announce(receiver, out)?;
        let filters = matches!(self.stage, Stage::Stream);
        let number = self.database.number;
        let mut frame = RecordsFrame::begin(out, number);
        let stop = self.reader.lsn() + self.sizes.read_bytes;
        let mut echoes = 0;
        loop {
            let entry = match self.reader.next(limit) {
                Ok(Some(entry)) => entry,
                Ok(None) => break,
                Err(error) => {
                    self.pass_damage(error)?;
                    continue;
                }
            };
            if entry.class == Class::Record {
                if entry.payload.len() > LOG_RECORD_MAX {
                    let (start, bytes) = (entry.start, entry.payload.len());
                    tracing::error!(
                        database = number.0,
                        bytes,
                        "a record is too large for a link"
                    );
                    return Err(give_up(&self.database, start));
                }
                let (origin, sequence) = peek(entry.payload)?;
                let joint = self.noted.take();
                let is_lost = |all: &Survivors| !all.include(entry.start, Dot { origin, sequence });
                if self.survivors.as_ref().is_some_and(is_lost) {
                    continue;
                }
                if !filters {
                    // After a bookmark, reading begins at the start of a segment.
                    if sequence > self.logged.high(origin) {
                        self.logged.raise(origin, sequence);
                        frame.push(out, &without_merge_step(entry.payload)?);
                    }
                } else if !view.holds(origin, sequence) {
                    if let Some(joint) = joint {
                        self.part = Some(Part {
                            joint,
                            start: entry.start,
                            record: entry.payload.to_vec(),
                            ends: OnceLock::new(),
                        });
                        break;
                    }
                    echoes += u64::from(self.own == Some(origin));
                    frame.push(out, &receiver.form_of(entry.payload)?);
                }
            } else if self.joins_parts {
                self.noted = Joint::noted_in(&entry);
            }
            let is_full =
                frame.count() >= self.sizes.records || frame.bytes(out) >= self.sizes.bytes;
            if is_full || self.reader.lsn() >= stop {
                break;
            }
        }
        self.reader.rest();
        let (lsn, bytes) = (self.lsn(), frame.bytes(out));
        let sent = frame.finish(out, lsn);
        if sent > 0 {
            self.passed_lsn = lsn;
            receiver.sent_echoes(echoes);
            receiver.progress(number, |progress| {
                progress.window.sent(lsn, bytes as u64);
            });
        }
        Ok(())
    }

    /// Handles an unreadable log entry. Usually the receiver then needs a full resync. A source with holes cannot serve
    /// one, and is repaired only after it has sent the records that follow the damage (rule 7). The handshake has shown
    /// that the receiver holds the records in the holes.
    fn pass_damage(&mut self, error: ReadError) -> Result<(), FeedError> {
        let ReadError::Damaged { position, damage } = error else {
            return Err(error.into());
        };
        let survivors = Survivors::after(&self.database, self.reader.lsn());
        if survivors.is_some() && self.reader.skip_damage()? {
            self.survivors = survivors;
            return Ok(());
        }
        tracing::error!(
            database = self.database.number.0,
            segment = position.segment,
            offset = position.offset,
            %damage,
            "log damaged: receivers that need this part require a full resync"
        );
        Err(give_up(&self.database, self.reader.lsn()))
    }

    /// Announces new origins and returns the current view. Fails if log that the receiver needs was
    /// purged.
    fn announce(&mut self, receiver: &Receiver, out: &mut Vec<u8>) -> Result<View, FeedError> {
        if self.survivors.is_some() && !self.database.has_holes() {
            return Err(FeedError::LostPlace);
        }
        let commit = self.database.commit();
        let mut view = self.view.lock();
        view.learn(&commit.history.origins);
        if self.own.is_none() {
            self.own = receiver
                .own
                .and_then(|own| commit.history.origins.get(&own));
        }
        match self.stage {
            Stage::Stream if !receiver.can_continue(&view, &commit) => {
                return Err(FeedError::LostPlace);
            }
            Stage::Stream | Stage::Waiting(_) => {}
            // If the source has received a full resync since the scan began, neither the log nor the scanned part has
            // that data.
            Stage::Scan(_) | Stage::Scanned(_) | Stage::Log => {
                if !commit.history.base.reached_by(&self.logged) {
                    return Err(FeedError::Replaced);
                }
            }
        }
        if !matches!(self.stage, Stage::Waiting(_))
            && self.reader.lsn() < self.database.serve_from()
        {
            return Err(FeedError::LostPlace);
        }
        let origins = &commit.history.origins;
        announce_origins(self.database.number, origins, &mut self.announced, out);
        Ok(view.clone())
    }

    /// Appends the position of the source if it has changed.
    pub(super) fn head(&mut self, receiver: &Receiver, out: &mut Vec<u8>) -> Result<(), FeedError> {
        if !matches!(self.stage, Stage::Stream) {
            return Ok(());
        }
        self.announce(receiver, out)?;
        let (vv, head) = {
            let commit = self.database.commit();
            (commit.history.vv.clone(), commit.head())
        };
        let rows: Vec<_> = vv
            .rows()
            .filter(|(index, row)| {
                index.at() < self.announced && row.high > self.announced_vv.high(*index)
            })
            .map(|(index, row)| (index, row.high))
            .collect();
        let lsn = self.lsn();
        if !std::mem::take(&mut self.owes_head) && rows.is_empty() && lsn == self.passed_lsn {
            return Ok(());
        }
        self.passed_lsn = lsn;
        self.announced_vv = vv;
        Message::Head {
            database: self.database.number,
            lsn,
            head,
            rows,
        }
        .encode(out);
        Ok(())
    }
}

fn has_switched(database: StoredDatabase, receiver: &Receiver) -> bool {
    receiver
        .progress(database, |progress| progress.has_switched)
        .unwrap_or(false)
}

/// Marks the log as unusable from this LSN.
fn give_up(database: &Database, lsn: Lsn) -> FeedError {
    database.give_up_log_at(lsn);
    FeedError::LostPlace
}

/// Returns the LSN from which to read.
fn start_lsn(database: &Database, view: &View) -> Lsn {
    let lsn = database.log.start_for(|vv| view.reaches(vv));
    lsn.max(database.serve_from())
}

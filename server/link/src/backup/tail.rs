//! Reads the logs of all databases for an archive. It reads only committed records, because quorum mode may discard the
//! others.
//!
//! A shard has only a part of the records. It reads the partitions that it serves or has served, as far as its log
//! continues the position, and says for which of them that is all.

use super::edits::Edit;
use super::error::BackupError;
use super::frames::{archived_as, as_backed_up};
use super::position::{Head, Position};
use super::users::SavedUsers;
use crate::message::RecordsFrame;
use crate::reservations::Frontier;
use crate::session::origins::announce_origins;
use serde::{Deserialize, Serialize};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tandem_merge::effect::has_copies;
use tandem_merge::stamp::ms_of;
use tandem_merge::{Dot, RecordHeader, Stamp};
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::log::{Class, LogReader};
use tandem_store::{Database, Lsn, Place, Store};

/// Bytes of each log that one step reads.
const STEP_BYTES: u64 = 2 << 20;
/// Size of a batch at which the remaining databases are left to the next one.
const BATCH_BYTES: usize = 16 << 20;

const SWAPPED: BackupError = BackupError::Gap("databases were swapped");
const NOT_LOGGED: BackupError =
    BackupError::Gap("log was purged, or data has arrived by a restore or a full resync");

/// Description of the frames of one step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The position before the frames.
    pub from: Position,
    /// The position after them.
    pub to: Position,
    /// Time of the step, in Unix milliseconds.
    pub read_ms: u64,
    /// Time up to which `to` includes all records that the instance had; 0 if there is none yet.
    pub complete_ms: u64,
    /// Whether more records can be read at once.
    pub has_more: bool,
    /// Whether this log has a rename or copy of a large collection before a record that is already archived (rule 19).
    /// That happens if a new primary ran the command before it fetched the last records of the old one.
    #[serde(default)]
    pub is_reordered: bool,
    /// In a shard, the partitions for which `complete_ms` holds.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub served: BTreeSet<u32>,
    /// In a shard, the served partitions whose log begins after the position.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub gaps: BTreeSet<u32>,
    /// In a shard, the server ids of all masters that can write to the served partitions. Earlier releases omit them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub masters: Option<BTreeSet<ServerId>>,
    /// The users just before the step. Earlier releases omit them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<SavedUsers>,
    /// The changes of definitions since the previous step; `None` if they are unknown, as in earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edits: Option<Vec<Edit>>,
}

/// The state of the logs at one time.
#[derive(Debug, Default)]
struct Moment {
    ms: u64,
    /// The LSN that each reader has to reach.
    ends: BTreeMap<StoredDatabase, Lsn>,
    /// The partitions that a shard served.
    served: BTreeSet<u32>,
}

/// A reader of all logs.
#[derive(Debug, Default)]
pub struct Tail {
    position: Position,
    /// Log readers, by the stored number of their database.
    readers: BTreeMap<StoredDatabase, LogReader>,
    /// The moment that is to be complete next.
    next: Option<Moment>,
    complete: Moment,
    is_shard: bool,
    /// The stay of each partition that has a reader.
    stays: BTreeMap<StoredDatabase, u64>,
    /// Number of steps so far. Each begins with another database, so that none starves.
    steps: usize,
    /// Stored numbers of the databases in which a rename or copy of a large collection was read.
    referring: BTreeSet<StoredDatabase>,
    is_reordered: bool,
}

impl Tail {
    /// Begins after a position. Records that this instance lacks are taken out of it, so that later backups do not
    /// depend on them.
    pub fn new(store: &Store, mut position: Position) -> Self {
        position.meet(&Head::of(store, 0).position);
        Self {
            position,
            ..Self::default()
        }
    }

    /// Creates the reader of a shard, which has to be [given](Self::resume) its position.
    pub fn of_shard() -> Self {
        Self {
            is_shard: true,
            ..Self::default()
        }
    }

    /// Continues from a position that includes what the other shards have contributed.
    pub fn resume(&mut self, position: Position) {
        let is_same = |partition: &StoredDatabase| {
            self.position.frontier(partition.0) == position.frontier(partition.0)
        };
        self.readers.retain(|number, _| is_same(number));
        self.referring.retain(is_same);
        self.position = position;
    }

    /// Appends the next records, with the origins of their databases. After an error, the frames are invalid.
    pub fn step(
        &mut self,
        store: &Store,
        now: Stamp,
        out: &mut Vec<u8>,
    ) -> Result<Batch, BackupError> {
        let numbering = store.numberings().current();
        if !self.position.has_numbering(&numbering) {
            return Err(SWAPPED);
        }
        let moment = self.next.take().unwrap_or_else(|| Moment {
            // The current millisecond may still get records.
            ms: ms_of(now).saturating_sub(1),
            served: (0..store.count())
                .filter(|it| self.is_shard && store.place(StoredDatabase(*it)).is_served())
                .collect(),
            ends: store
                .selectable()
                .map(|one| (one.number, one.last_record()))
                .collect(),
        });
        let mut gaps = BTreeSet::new();
        let mut databases: Vec<_> = store.selectable().collect();
        let first = self.steps.checked_rem(databases.len()).unwrap_or(0);
        databases.rotate_left(first);
        self.steps += 1;
        let (from, mut has_more, mut is_complete) = (self.position.clone(), false, true);
        for database in databases {
            if out.len() >= BATCH_BYTES {
                (has_more, is_complete) = (true, false);
                break;
            }
            let (lsn, limit) = if self.is_shard {
                let Some(read) = self.read_partition(database, out)? else {
                    gaps.extend(moment.served.get(&database.number.0));
                    continue;
                };
                read
            } else {
                self.read(database, numbering.number_of(database.number), out)?
            };
            has_more |= lsn < limit;
            is_complete &= moment
                .ends
                .get(&database.number)
                .is_none_or(|end| lsn >= *end);
        }
        if !self.position.has_numbering(&store.numberings().current()) {
            return Err(SWAPPED);
        }
        if is_complete {
            self.complete = moment;
            self.complete.served.retain(|it| !gaps.contains(it));
        } else {
            self.next = Some(moment);
        }
        Ok(Batch {
            from,
            to: self.position.clone(),
            read_ms: ms_of(now),
            complete_ms: self.complete.ms,
            has_more,
            is_reordered: self.is_reordered,
            served: self.complete.served.clone(),
            gaps,
            masters: None,
            users: None,
            edits: None,
        })
    }

    /// Like [`Self::read`], but returns `None` if this shard's copy of the partition does not continue the position.
    fn read_partition(
        &mut self,
        database: &Database,
        out: &mut Vec<u8>,
    ) -> Result<Option<(Lsn, Lsn)>, BackupError> {
        let (number, place, length) = (database.number, database.place(), out.len());
        if self.stays.insert(number, place.stay()) != Some(place.stay()) {
            self.readers.remove(&number);
        }
        if matches!(place, Place::Arriving { .. } | Place::Due { .. }) {
            return Ok(None);
        }
        let end = database.last_record();
        if !self.readers.contains_key(&number)
            && self
                .position
                .frontier(number.0)
                .lacks(&Frontier::of(database))
                == 0
        {
            return Ok(Some((Lsn::MAX, end)));
        }
        match self.read(database, number.0, out) {
            // A copy that has left can be removed at any moment.
            Err(error) if !place.is_served() || matches!(error, BackupError::Gap(_)) => {
                self.readers.remove(&number);
                out.truncate(length);
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    /// Appends records of one database. Returns the LSN after them, and the LSN up to which the log may be read.
    fn read(
        &mut self,
        database: &Database,
        number: u32,
        out: &mut Vec<u8>,
    ) -> Result<(Lsn, Lsn), BackupError> {
        if database.has_holes() {
            return Err(BackupError::Hole(number));
        }
        database.flush_all()?;
        // `limit` is read first, so that `origins` and the check for purged log cover all records up to it.
        let limit = database.committed_log();
        let origins = database.commit().history.origins.clone();
        let mut held = self.position.frontier(number).vector(&origins);
        let start = database.needed_from(&held).ok_or(NOT_LOGGED)?;
        let reader = match self.readers.entry(database.number) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                entry.insert(LogReader::open(Arc::clone(&database.log), start)?)
            }
        };
        let (length, stop) = (out.len(), limit.min(reader.lsn() + STEP_BYTES));
        announce_origins(archived_as(number), &origins, &mut 0, out);
        let mut frame = RecordsFrame::begin(out, archived_as(number));
        while reader.lsn() < stop
            && let Some(entry) = reader.next(limit)?
        {
            if entry.class != Class::Record {
                continue;
            }
            let (header, effects) = RecordHeader::decode(entry.payload)?;
            let (origin, sequence) = (header.origin, header.sequence);
            if held.covers(Dot { origin, sequence }) {
                self.is_reordered |= self.referring.contains(&database.number);
                continue;
            }
            if sequence != held.high(origin) + 1 {
                return Err(NOT_LOGGED);
            }
            if has_copies(effects) {
                self.referring.insert(database.number);
            }
            held.raise(origin, sequence);
            frame.push(out, &as_backed_up(header, effects, entry.payload));
        }
        reader.rest();
        if frame.finish(out, reader.lsn()) == 0 {
            out.truncate(length);
        } else {
            let held = Frontier::new(&held, &origins);
            self.position
                .databases
                .entry(number)
                .or_default()
                .join(&held);
        }
        Ok((reader.lsn(), limit))
    }
}

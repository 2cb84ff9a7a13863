//! Chooses the archived records that continue the backup of one database up to a moment.
//!
//! A record is chosen if its time is before that moment and everything that its writer had observed is chosen (rule
//! 4). So the result is a state that an instance could have had, whatever the clocks and the order of arrival were.

use super::error::BackupError;
use super::frames::{Frames, Logged, archived_as, for_each_record};
use crate::message::{FullMode, Message, PackedRecords, RecordsFrame};
use crate::reservations::Frontier;
use crate::session::origins::announce_origins;
use crate::session::source::BatchSizes;
use std::collections::BTreeMap;
use tandem_merge::codec::Reader;
use tandem_merge::effect::has_copies;
use tandem_merge::{
    Admission, Context, History, Origin, RecordHeader, Refused, SparseVector, Stamp, VersionVector,
};
use tandem_store::Lsn;
use tandem_store::resync::Chunk;

/// The history of one database during a restore, without its data.
#[derive(Debug, Clone, Default)]
pub struct Replay {
    history: History,
    frames: Frames,
    /// Writers whose next record is before the target time, but depends on one that is not chosen; with its time.
    held_back: BTreeMap<Origin, Stamp>,
    /// The only records that may be chosen.
    limit: Option<Frontier>,
}

impl Replay {
    /// Returns the backup of a database without writes, for one that was first used after the backup.
    pub fn empty_backup(database: u32) -> Vec<u8> {
        let database = archived_as(database);
        let (mut out, mut history) = (Vec::new(), Vec::new());
        History::new().encode(&mut history);
        Message::FullBegin {
            database,
            mode: FullMode::Merge,
            bytes: 0,
            history: &history,
        }
        .encode(&mut out);
        for Chunk { first, last, vv } in Chunk::of_nothing() {
            Message::FullSlice {
                database,
                first,
                last,
                vv,
                packed: &[],
            }
            .encode(&mut out);
        }
        let vv = SparseVector::from(&VersionVector::new());
        Message::FullEnd { database, vv }.encode(&mut out);
        out
    }

    /// Chooses no records beyond a frontier.
    pub fn limit_to(&mut self, limit: Frontier) {
        self.limit = Some(limit);
    }

    /// Consumes the next bytes of the backup.
    pub fn push_backup(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        let own = &mut self.history;
        self.frames.push(bytes, |message| {
            match message {
                Message::FullBegin { history, .. } => {
                    *own = History::decode(&mut Reader::new(history))?;
                }
                Message::Origins { origins, .. } => {
                    for origin in origins {
                        own.origins.intern(origin);
                    }
                }
                Message::Records { packed, .. } => {
                    let mut records = PackedRecords::new(packed);
                    while let Some(record) = records.next_record()? {
                        let (header, _) = RecordHeader::decode(record)?;
                        let admission = own.admit(&header, None);
                        if admission.map_err(|_| BackupError::Incomplete)? == Admission::Apply {
                            own.note(&header);
                        }
                    }
                }
                _ => {}
            }
            Ok(())
        })
    }

    /// Returns the frames that restore the chosen records of one database in the frames of a [`Tail`](super::Tail).
    pub fn frames(
        &mut self,
        archived: &[u8],
        database: u32,
        until: Stamp,
    ) -> Result<Vec<u8>, BackupError> {
        let (mut announced, mut records) = (self.history.origins.len(), Vec::new());
        for_each_record(archived, |record| {
            if record.database == database
                && let Some(header) = self.offer(&record, until)?
            {
                let mut bytes = Vec::new();
                header.encode(&mut bytes);
                bytes.extend_from_slice(record.effects);
                records.push(bytes);
            }
            Ok(())
        })?;
        let database = archived_as(database);
        let (mut out, mut records) = (Vec::new(), records.into_iter().peekable());
        announce_origins(database, &self.history.origins, &mut announced, &mut out);
        while records.peek().is_some() {
            let mut frame = RecordsFrame::begin(&mut out, database);
            while frame.bytes(&out) < BatchSizes::default().bytes
                && let Some(record) = records.next()
            {
                frame.push(&mut out, &record);
            }
            frame.finish(&mut out, Lsn::ZERO);
        }
        Ok(out)
    }

    /// Returns the header of a record with the backup's origin indexes, if the record is chosen.
    pub fn offer(
        &mut self,
        record: &Logged<'_>,
        until: Stamp,
    ) -> Result<Option<RecordHeader>, BackupError> {
        let is_beyond = |limit: &Frontier| record.header.sequence > limit.high(&record.writer);
        if record.time() >= until || self.limit.as_ref().is_some_and(is_beyond) {
            return Ok(None);
        }
        let (history, mut header) = (&mut self.history, record.header.clone());
        let gained = header.gains.iter_mut().map(|(index, _)| index);
        for index in gained.chain([&mut header.origin]) {
            let origin = record.origins.get(index.at());
            *index = history
                .origins
                .intern(*origin.ok_or(BackupError::Incomplete)?);
        }
        match history.admit(&header, None) {
            Ok(Admission::Apply) => {}
            Err(Refused::ContextNotHeld { .. }) => {
                self.held_back.insert(record.writer, record.time());
                return Ok(None);
            }
            Ok(Admission::Skip) | Err(_) => return Ok(None),
        }
        if has_copies(record.effects) && !matches!(history.context(&header), Context::Everything) {
            return Err(BackupError::Reference(record.time()));
        }
        history.note(&header);
        self.held_back.remove(&record.writer);
        Ok(Some(header))
    }

    /// Iterates over the writers that stop early because they depend on a record that is not chosen, with the time.
    pub fn held_back(&self) -> impl Iterator<Item = (Origin, Stamp)> {
        self.held_back.iter().map(|(writer, time)| (*writer, *time))
    }

    /// Returns the `Held` frame that precedes the backup. It makes the restore wait for all records chosen so far.
    pub fn goal(&self, database: u32) -> Vec<u8> {
        let held = Frontier::new(&self.history.vv, &self.history.origins);
        let mut out = Vec::new();
        let database = archived_as(database);
        Message::Held { database, held }.encode(&mut out);
        out
    }
}

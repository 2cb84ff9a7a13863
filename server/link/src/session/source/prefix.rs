//! Sends the log up to a hole that the receiver has not passed.
//!
//! ```text
//! log   ██ held ██▕▒▒ prefix ▒▒▕ hole ▕ held back (rule 4)
//! ```
//!
//! The link ends once the receiver has the prefix. The next handshake finds nothing to send, and refuses the database.

use super::receiver::Receiver;
use super::settings::BatchSizes;
use super::survivors::Survivors;
use crate::message::{HelloDatabase, RecordsFrame};
use crate::session::origins::announce_origins;
use crate::session::view::{SharedView, View};
use std::sync::Arc;
use tandem_merge::record::without_merge_step;
use tandem_merge::{Dot, OriginIndex, RecordHeader, VersionVector};
use tandem_proto::status::LinkKind;
use tandem_store::log::{Class, LogReader, ReadError};
use tandem_store::{Database, Lsn};

/// Reads the records that a receiver lacks, up to the first one that it could not apply.
pub(super) struct Prefix {
    database: Arc<Database>,
    reader: LogReader,
    /// LSN at which reading stops. It is lowered when the hole is found.
    end: Lsn,
    /// The highest sequences that were passed on.
    taken: VersionVector,
    survivors: Option<Survivors>,
}

impl Prefix {
    /// Returns `None` unless the receiver needs a hole, and the log reaches back to the receiver's position.
    pub(super) fn open(database: &Arc<Database>, kind: LinkKind, view: &View) -> Option<Self> {
        {
            let commit = database.commit();
            let mut holes = commit.history.vv.holes();
            let needs_hole = holes.any(|(origin, _, last)| !view.holds(origin, last));
            if !needs_hole || !view.reaches(&commit.history.base) {
                return None;
            }
        }
        let start = database.log.start_for(|vv| view.reaches(vv));
        let start = start.max(database.serve_from());
        Some(Self {
            database: Arc::clone(database),
            reader: LogReader::open(Arc::clone(&database.log), start).ok()?,
            // An instance with holes leads no quorum, so only a candidate may get uncommitted records.
            end: match kind {
                LinkKind::Handover => database.log.written(),
                LinkKind::Replica | LinkKind::Peer => database.committed_log(),
            },
            taken: VersionVector::new(),
            survivors: None,
        })
    }

    /// Whether a receiver that holds `theirs` would get any record. Reads up to the first record that it lacks.
    pub(super) fn exists(database: &Arc<Database>, kind: LinkKind, theirs: &HelloDatabase) -> bool {
        let origins = database.commit().history.origins.clone();
        let mut view = View::default();
        view.raise_all(&theirs.origins, &theirs.vv, &origins);
        let Some(mut prefix) = Self::open(database, kind, &view) else {
            return false;
        };
        let mut is_found = false;
        while !is_found && !prefix.is_read() {
            prefix.read_entry(&view, |_| is_found = true);
        }
        is_found
    }

    /// After a repair, the log may contain records that the database has discarded.
    fn is_read(&self) -> bool {
        self.reader.lsn() >= self.end || !self.database.has_holes()
    }

    /// Reads one entry, and passes it to `take` if it is a record of the prefix.
    fn read_entry(&mut self, view: &View, take: impl FnOnce(&[u8])) {
        let lsn = self.reader.lsn();
        let record = match self.reader.next(self.end) {
            Ok(Some(entry)) if entry.class == Class::Record => entry.payload,
            Ok(_) => return,
            Err(error) => {
                self.pass_damage(&error);
                return;
            }
        };
        let (Ok((header, _)), Ok(record)) =
            (RecordHeader::decode(record), without_merge_step(record))
        else {
            self.end = lsn;
            return;
        };
        let dot = Dot {
            origin: header.origin,
            sequence: header.sequence,
        };
        let is_lost = |all: &Survivors| !all.include(lsn, dot);
        if view.holds(dot.origin, dot.sequence) || self.survivors.as_ref().is_some_and(is_lost) {
            return;
        }
        if can_apply(&header, view, &self.taken) {
            self.taken.raise(dot.origin, dot.sequence);
            take(&record);
        } else {
            self.end = lsn;
        }
    }

    /// Continues after damage, because the receiver may have its records. Stops if nothing more can be read.
    fn pass_damage(&mut self, error: &ReadError) {
        let lsn = self.reader.lsn();
        self.survivors = Survivors::after(&self.database, lsn);
        let may_skip = matches!(error, ReadError::Damaged { .. }) && self.survivors.is_some();
        if !may_skip || !self.reader.skip_damage().unwrap_or(false) {
            self.end = lsn;
        }
    }
}

/// Whether a receiver that holds `view` and `taken` has all records that this one depends on (rule 4).
fn can_apply(header: &RecordHeader, view: &View, taken: &VersionVector) -> bool {
    let holds = |origin: OriginIndex, sequence: u64| {
        view.holds(origin, sequence) || sequence <= taken.high(origin)
    };
    let mut gains = header.gains.iter();
    holds(header.origin, header.sequence - 1) && gains.all(|(origin, row)| holds(*origin, row.high))
}

/// A prefix that is being sent.
pub(super) struct PrefixFeed {
    pub(super) prefix: Prefix,
    pub(super) view: SharedView,
    /// Number of origins that were announced to the receiver.
    pub(super) announced: usize,
}

impl PrefixFeed {
    /// Whether records can be sent now.
    pub(super) fn is_ready(&self, receiver: &Receiver) -> bool {
        let number = self.prefix.database.number;
        !self.prefix.is_read()
            && receiver.progress(number, |progress| progress.window.is_open()) == Some(true)
    }

    /// Whether the receiver has acknowledged the whole prefix.
    pub(super) fn is_delivered(&self) -> bool {
        self.prefix.is_read() && self.view.lock().reaches(&self.prefix.taken)
    }

    /// Appends the next batch to `out`.
    pub(super) fn step(&mut self, receiver: &Receiver, sizes: BatchSizes, out: &mut Vec<u8>) {
        let prefix = &mut self.prefix;
        let number = prefix.database.number;
        {
            let commit = prefix.database.commit();
            announce_origins(number, &commit.history.origins, &mut self.announced, out);
        }
        let view = self.view.lock().clone();
        let stop = prefix.reader.lsn() + sizes.read_bytes;
        let mut frame = RecordsFrame::begin(out, number);
        while !prefix.is_read() {
            prefix.read_entry(&view, |record| frame.push(out, record));
            let is_full = frame.count() >= sizes.records || frame.bytes(out) >= sizes.bytes;
            if is_full || prefix.reader.lsn() >= stop {
                break;
            }
        }
        prefix.reader.rest();
        let lsn = prefix.reader.lsn().min(prefix.end);
        let bytes = frame.bytes(out) as u64;
        if frame.finish(out, lsn) > 0 {
            receiver.progress(number, |progress| progress.window.sent(lsn, bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_merge::Row;

    #[test]
    fn a_record_needs_its_predecessor_and_all_that_its_writer_had_observed() {
        let mut view = View::default();
        view.raise_index(OriginIndex(1), 7);
        let mut taken = VersionVector::new();
        taken.raise(OriginIndex(0), 3);
        for (sequence, high, expected) in [(4, 7, true), (5, 7, false), (4, 8, false)] {
            let mut header = RecordHeader::plain(OriginIndex(0), sequence, 0);
            let holes = Vec::new();
            header.gains.push((OriginIndex(1), Row { high, holes }));
            assert_eq!(can_apply(&header, &view, &taken), expected);
        }
    }
}

//! Reads a database as frames while clients keep writing. The frames omit the `Numbering` that `SWAPDB` has left, so a
//! restore into any database does not renumber the others.

use super::digest::LogEnd;
use super::error::BackupError;
use super::frames::as_backed_up;
use crate::message::{FullMode, Message, RecordsFrame};
use crate::session::origins::announce_origins;
use crate::session::source::BatchSizes;
use std::sync::Arc;
use tandem_merge::RecordHeader;
use tandem_merge::effect::has_copies;
use tandem_store::database::Sending;
use tandem_store::log::{Class, LogReader};
use tandem_store::mark::forget_swaps;
use tandem_store::resync::Source;
use tandem_store::{Database, Lsn};

/// A backup of one database in progress. The log is not purged while it exists.
pub struct Export {
    database: Arc<Database>,
    source: Source,
    reader: LogReader,
    announced: usize,
    /// The end of the scan; `None` during the scan.
    end: Option<LogEnd>,
    _sending: Sending,
}

impl Export {
    /// Begins a backup and appends its first frames.
    pub fn begin(database: &Arc<Database>, out: &mut Vec<u8>) -> Result<Self, BackupError> {
        let sending = Sending::begin(database);
        let source = Source::begin(database)?;
        let mut saved = source.history().clone();
        forget_swaps(&mut saved);
        let mut history = Vec::new();
        saved.encode(&mut history);
        Message::FullBegin {
            database: database.number,
            mode: FullMode::Merge,
            bytes: source.bytes(),
            history: &history,
        }
        .encode(out);
        Ok(Self {
            database: Arc::clone(database),
            reader: LogReader::open(Arc::clone(&database.log), source.lsn())?,
            announced: source.history().origins.len(),
            source,
            end: None,
            _sending: sending,
        })
    }

    /// Appends the next frames. Returns false once the backup is complete.
    pub fn step(&mut self, out: &mut Vec<u8>) -> Result<bool, BackupError> {
        match &self.end {
            None => self.scan(out).map(|()| true),
            Some(end) => self.copy_log(end.lsn, out),
        }
    }

    /// Returns the moment that a complete backup shows.
    pub fn into_mark(self) -> Option<LogEnd> {
        self.end
    }

    fn scan(&mut self, out: &mut Vec<u8>) -> Result<(), BackupError> {
        let (sizes, database, mut packed) =
            (BatchSizes::default(), self.database.number, Vec::new());
        let chunk = self.source.next_chunk(sizes.chunk_bytes, &mut packed)?;
        let commit = self.database.commit();
        if !commit.history.can_serve(&self.source.history().vv)
            || self.source.lsn() < self.database.serve_from()
        {
            return Err(BackupError::Disturbed(
                "the log reached its limit or a full resync ended",
            ));
        }
        announce_origins(database, &commit.history.origins, &mut self.announced, out);
        if let Some(chunk) = chunk {
            drop(commit);
            sizes.encode_chunk(database, chunk, &packed, out);
            return Ok(());
        }
        Message::FullEnd {
            database,
            vv: (&commit.history.vv).into(),
        }
        .encode(out);
        self.end = Some(LogEnd::new(commit.head(), &commit.history));
        drop(commit);
        Ok(self.database.flush_all()?)
    }

    fn copy_log(&mut self, end: Lsn, out: &mut Vec<u8>) -> Result<bool, BackupError> {
        let mut frame = RecordsFrame::begin(out, self.database.number);
        while frame.bytes(out) < BatchSizes::default().bytes
            && let Some(entry) = self.reader.next(end)?
        {
            if entry.class != Class::Record {
                continue;
            }
            let (header, effects) = RecordHeader::decode(entry.payload)?;
            // The scan may have missed the collection under both of its names (rule 19).
            if has_copies(effects) {
                return Err(BackupError::Disturbed(
                    "a large collection was renamed or copied",
                ));
            }
            frame.push(out, &as_backed_up(header, effects, entry.payload));
        }
        Ok(frame.finish(out, self.reader.lsn()) > 0)
    }
}

//! Reads which keys the records of a log have changed. A digest that is taken during writes must leave those out.

use crate::database::Database;
use crate::log::{Class, LogReader, ReadError};
use crate::lsn::Lsn;
use std::sync::Arc;
use tandem_merge::{DecodeError, Effect, EffectReader, RecordHeader};

/// The keys that an entry of the log affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// The keys that were named, if any.
    Keys,
    /// Any key, as by a flush.
    Everything,
}

/// A place in the log of a database.
pub struct ChangeReader(LogReader);

impl ChangeReader {
    /// Begins at an LSN that was flushed.
    pub fn open(database: &Database, from: Lsn) -> Result<Self, ReadError> {
        LogReader::open(Arc::clone(&database.log), from).map(Self)
    }

    /// Returns the LSN of the next entry.
    pub fn lsn(&self) -> Lsn {
        self.0.lsn()
    }

    /// Reads the next entry below `end`, and calls `each` with its keys, including the sources of copies.
    pub fn next<E>(&mut self, end: Lsn, mut each: impl FnMut(&[u8])) -> Result<Option<Change>, E>
    where
        E: From<ReadError> + From<DecodeError>,
    {
        let Some(entry) = self.0.next(end)? else {
            return Ok(None);
        };
        if entry.class != Class::Record {
            return Ok(Some(Change::Keys));
        }
        let mut effects = EffectReader::new(RecordHeader::decode(entry.payload)?.1);
        while let Some(effect) = effects.next_effect()? {
            let Some(key) = effect.key() else {
                return Ok(Some(Change::Everything));
            };
            each(key);
            if let Effect::Copy { source, .. } = effect {
                each(source);
            }
        }
        Ok(Some(Change::Keys))
    }
}

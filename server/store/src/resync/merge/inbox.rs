//! Holds the entries of a merge until its fork applies them. The differences and the records wait on disk.

use std::sync::Arc;

use tandem_merge::{History, ORIGINS_MAX, RecordHeader, VersionVector};

use super::entry::Entry;
use crate::database::{Database, OriginMap};
use crate::error::{ResyncError, StoreError};
use crate::resync::room;
use crate::resync::spool::Spool;

/// The two states before the scan, with local origin indexes.
pub(super) struct Start {
    /// The records that the primary held.
    pub(super) held: VersionVector,
    /// The records that the source held.
    pub(super) offered: VersionVector,
    /// The history of the source, with its own table of origins.
    pub(super) theirs: History,
}

pub(super) struct Inbox {
    /// Translates the origin indexes of the entries.
    pub(super) map: OriginMap,
    pub(super) start: Option<Start>,
    /// Covers all scanned objects; `None` until the scan is complete.
    pub(super) scanned: Option<VersionVector>,
    pub(super) differences: Spool,
    /// The source's records, with local origin indexes.
    pub(super) records: Spool,
}

impl Inbox {
    pub(super) fn new(database: &Database) -> Self {
        let spool = || Spool::new(Arc::clone(&database.disk), &database.directory);
        Self {
            map: OriginMap::default(),
            start: None,
            scanned: None,
            differences: spool(),
            records: spool(),
        }
    }

    /// Takes the next entry. After an error, the merge cannot continue.
    pub(super) fn accept(&mut self, database: &Database, entry: &[u8]) -> Result<(), StoreError> {
        match Entry::decode(entry)? {
            Entry::Origins(origins) => {
                if self.map.len() + origins.len() > ORIGINS_MAX {
                    return Err(
                        ResyncError::Protocol("more origins than a database can have").into(),
                    );
                }
                for origin in origins {
                    database.announce(&mut self.map, origin);
                }
            }
            Entry::Begin { held, theirs } => {
                self.start = Some(Start {
                    held: self.map.vector(held.rows())?,
                    offered: self.map.vector(theirs.vv.rows())?,
                    theirs: *theirs,
                });
            }
            Entry::Differences(_) | Entry::End(_) if self.scanned.is_some() => {
                return Err(ResyncError::Protocol("objects after the scan").into());
            }
            Entry::Differences(differences) => {
                room::check_more(database, differences.len())?;
                self.differences.push_item(differences)?;
            }
            Entry::Record(record) => {
                let (header, effects) = RecordHeader::decode(record)?;
                self.records
                    .push_record(&self.map.header(header)?, effects)?;
            }
            Entry::End(scanned) => self.scanned = Some(self.map.vector(scanned.rows())?),
        }
        Ok(())
    }
}

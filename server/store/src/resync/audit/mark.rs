//! Tells which keys have changed since a point in the log.

use super::error::AuditError;
use crate::database::Database;
use crate::lsn::Lsn;
use crate::resync::changes::{Change, ChangeReader};
use crate::tree::Tree;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

/// Largest part of the log that one step reads.
const LOG_BYTES_MAX: u64 = 256 << 20;

/// The end of the log of an intact database at some time.
#[derive(Debug)]
pub(super) struct Baseline {
    lsn: Lsn,
    /// A rewind changes this.
    serve_from: Lsn,
    /// A full resync changes this.
    tree: Weak<Tree>,
}

impl Baseline {
    /// Returns the current end.
    pub(super) fn of(database: &Database) -> Result<Self, AuditError> {
        let is_fit = database.place().is_served()
            && !database.has_holes()
            && !database.is_resyncing()
            && database.damage().is_none()
            && database.check_complete().is_ok();
        if !is_fit {
            return Err(AuditError::Unfit);
        }
        let commit = database.commit();
        Ok(Self {
            lsn: commit.head(),
            serve_from: database.serve_from(),
            tree: Arc::downgrade(&database.cells.tree()),
        })
    }

    /// Fails unless the log has all changes since the mark. Returns the end of the log.
    pub(super) fn check(&self, database: &Database) -> Result<Lsn, AuditError> {
        let now = Self::of(database)?;
        if now.serve_from != self.serve_from || !now.tree.ptr_eq(&self.tree) {
            return Err(AuditError::Replaced);
        }
        Ok(now.lsn)
    }

    /// Removes the keys that have changed since the mark. Returns the bytes of log that it has read.
    pub(super) fn remove_changed(
        &self,
        database: &Database,
        keys: &mut BTreeSet<Vec<u8>>,
    ) -> Result<u64, AuditError> {
        let head = self.check(database)?;
        if keys.is_empty() || head == self.lsn {
            return Ok(0);
        }
        database.flush(head)?;
        let mut reader = ChangeReader::open(database, self.lsn)?;
        while !keys.is_empty() && reader.lsn() < head {
            if reader.lsn() > self.lsn + LOG_BYTES_MAX {
                return Err(AuditError::Lagging);
            }
            let excuse = |key: &[u8]| _ = keys.remove(key);
            match reader.next::<AuditError>(head, excuse)? {
                Some(Change::Keys) => {}
                Some(Change::Everything) => return Err(AuditError::Replaced),
                None => break,
            }
        }
        Ok(reader.lsn() - self.lsn)
    }
}

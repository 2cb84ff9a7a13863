//! Copies what the ring has kept of a log back into its files, before recovery reads them.

use super::Database;
use super::begin::mark_new;
use crate::disk::Disk;
use crate::log::Piece;
use crate::lsn::Lsn;
use crate::manifest::Manifest;
use crate::sync_point::SyncPoint;
use std::io;
use std::path::Path;

impl Database {
    /// Completes the log of the database in `directory` durably. Returns the LSN before which damage is no torn tail.
    pub(crate) fn restore(
        disk: &dyn Disk,
        directory: &Path,
        pieces: &[Piece<'_>],
    ) -> io::Result<Lsn> {
        let synced = SyncPoint::load(disk, directory)?.lsn;
        let pieces = pieces.iter().filter(|it| it.end() > synced);
        let pieces: Vec<_> = pieces.copied().collect();
        let is_first = pieces.first().is_some_and(|it| it.position.segment == 1);
        if is_first && disk.read(&Manifest::path(directory))?.is_none() {
            // The power loss may have taken the whole directory.
            mark_new(disk, directory)?;
            disk.sync_directory(directory)?;
        }
        Piece::write_back(disk, &directory.join("log"), &pieces)
    }
}

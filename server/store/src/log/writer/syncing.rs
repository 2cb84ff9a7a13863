//! Syncs the files of a log.

use super::{Log, LogError, is_out_of_space};
use crate::disk::DiskFile;
use crate::log::segment::path_of;
use crate::lsn::Lsn;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Log {
    /// Syncs everything written so far and returns its end. A failure poisons the log: the kernel may have
    /// dropped the dirty pages, so a retry could succeed without saving them (fsyncgate).
    pub fn sync(&self) -> Result<Lsn, LogError> {
        let _one_at_a_time = self.syncing.lock();
        self.check_intact()?;
        // The position and the files are taken together, so the files hold every byte up to it. Writes continue during
        // the fsync, and become durable with the next one.
        let mut writer = self.writer.lock();
        let upto = self.written();
        assert!(self.synced() <= upto, "only written bytes are synced");
        if upto == self.synced() {
            return Ok(upto);
        }
        let ended = std::mem::take(&mut writer.ended);
        let newest = Arc::clone(&writer.file);
        drop(writer);

        for file in ended.iter().chain([&newest]) {
            self.sync_file(&**file)?;
        }
        if self.synced() == Lsn::ZERO {
            self.sync_names()?;
        }
        // A writer may have synced one of these files meanwhile, and received the error that this sync would have got.
        self.check_intact()?;
        self.syncs.fetch_add(1, Ordering::Relaxed);
        self.durable.fetch_max(upto, Ordering::AcqRel);
        self.synced.fetch_max(upto, Ordering::AcqRel);
        assert!(
            self.synced() <= self.written(),
            "only written bytes become synced"
        );
        self.create_ahead();
        Ok(self.synced())
    }

    /// Creates the file of the next segment, so that no writer has to. Errors resurface when that segment begins.
    fn create_ahead(&self) {
        let mut ahead = self.ahead.lock();
        if ahead.is_none() {
            let number = self.newest() + 1;
            let created = self.disk.create(&path_of(&self.directory, number));
            if created.is_ok() {
                *ahead = Some(number);
            }
        }
    }

    /// Whether a closed segment is waiting for a sync.
    pub fn has_ended(&self) -> bool {
        !self.writer.lock().ended.is_empty()
    }

    /// Returns the directories that are not synced while a log is new: the data directory, that of its database, and
    /// its own. In this order, it never exists without the mark of a new database.
    pub(crate) fn directories_above(log: &Path) -> impl Iterator<Item = &Path> {
        let directories: Vec<_> = log.ancestors().take(3).collect();
        let is_named = |it: &&Path| !it.as_os_str().is_empty();
        directories.into_iter().rev().filter(is_named)
    }

    fn sync_names(&self) -> Result<(), LogError> {
        for directory in Self::directories_above(&self.directory) {
            let synced = self.timing.measure(|| self.disk.sync_directory(directory));
            match synced {
                Err(error) if LogError::transient(&error).is_some() => {
                    return Err(self.note_failure(&error));
                }
                synced => self.check_sync(synced)?,
            }
        }
        if self.writer.lock().queue.is_empty() {
            self.full.store(false, Ordering::Release);
        }
        Ok(())
    }

    pub(super) fn sync_file(&self, file: &dyn DiskFile) -> Result<(), LogError> {
        self.check_sync(self.timing.measure(|| file.sync()))
    }

    fn check_sync(&self, outcome: io::Result<()>) -> Result<(), LogError> {
        outcome.map_err(|error| {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                directory = %self.directory.display(),
                "fsync failed, refusing writes until restart"
            );
            self.starved
                .store(is_out_of_space(&error), Ordering::Release);
            self.poisoned.store(true, Ordering::Release);
            self.poison()
        })
    }
}

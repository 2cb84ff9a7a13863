//! Lists, opens and removes the segment files of a log.

use super::Log;
use crate::disk::DiskFile;
use crate::log::segment::{SegmentInfo, path_of};
use crate::lsn::Lsn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::SystemTime;
use tandem_merge::VersionVector;

impl Log {
    /// Returns the segments on disk, oldest first.
    pub fn segments(&self) -> Vec<SegmentInfo> {
        self.segments.lock().values().cloned().collect()
    }

    /// Returns the LSN at which a receiver starts to read: the base of the newest segment whose initial version vector
    /// satisfies `reaches`, or else that of the oldest segment.
    pub fn start_for(&self, reaches: impl Fn(&VersionVector) -> bool) -> Lsn {
        let segments = self.segments.lock();
        let reached = segments.values().rev().find(|info| reaches(&info.vv));
        let start = reached.or_else(|| segments.values().next());
        start.map_or(Lsn::ZERO, |info| info.base)
    }

    /// Returns the base of the oldest segment. Everything before it has been purged.
    pub(crate) fn oldest_lsn(&self) -> Lsn {
        self.segments
            .lock()
            .values()
            .next()
            .map_or(Lsn::ZERO, |info| info.base)
    }

    /// Returns the size of the log on disk in bytes.
    pub fn bytes(&self) -> u64 {
        let oldest = self.oldest_lsn();
        self.written().bytes_since(oldest)
    }

    /// Returns the number of the newest segment on disk.
    pub fn newest(&self) -> u64 {
        self.newest.load(Ordering::Acquire)
    }

    /// Returns the number and base of the next segment after this one.
    pub fn segment_after(&self, number: u64) -> Option<(u64, Lsn)> {
        self.segments
            .lock()
            .range(number + 1..)
            .next()
            .map(|(n, info)| (*n, info.base))
    }

    /// Opens a segment for reading.
    pub fn open_segment(&self, number: u64) -> io::Result<Arc<dyn DiskFile>> {
        let (newest, file) = self.open.lock().clone();
        if newest == number {
            return Ok(file);
        }
        self.disk.open(&path_of(&self.directory, number))
    }

    /// Returns the modification time of a segment, if the disk provides one.
    pub fn modified(&self, number: u64) -> io::Result<Option<SystemTime>> {
        self.disk.modified(&path_of(&self.directory, number))
    }

    /// Removes the segment, which must be the oldest and not the newest.
    pub fn remove_oldest(&self, number: u64) -> io::Result<()> {
        let mut segments = self.segments.lock();
        let oldest = segments.keys().next().copied();
        assert_eq!(oldest, Some(number), "only the oldest segment is purged");
        let next = segments.values().nth(1);
        assert!(
            next.is_some_and(|next| next.base < self.synced()),
            "a segment is purged only when its successor is synced"
        );
        match self.disk.remove(&path_of(&self.directory, number)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        segments.remove(&number);
        Ok(())
    }
}

//! The log writer. It writes framed entries once per I/O turn, and syncs the segments in order on request.
//!
//! ```text
//!  flush:  frame ─ writer ─▶ newest file        no fsync, not even where a segment ends
//!  sync:   closed files in order, newest file ─▶ synced moves; then the next file is created ahead
//! ```
//!
//! After a power loss, recovery truncates all unsynced segments as one torn tail.

mod copying;
mod files;
mod syncing;

pub(super) use copying::Due;

use super::buffers;
use super::frame::{Batch, SegmentStart, Tail};
use super::recent::Recent;
use super::recover::Recovered;
use super::segment::{SegmentInfo, path_of};
use super::timing::Timing;
use crate::disk::{Disk, DiskFile};
use crate::lsn::{AtomicLsn, Lsn};
use rustix::io::Errno;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use tandem_lock::{Mutex, order};

/// The reason why the log refuses writes.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LogError {
    /// The disk is full. Reads continue, and writes resume when there is space.
    #[error("no space left for the log")]
    Full,
    /// The process has no file descriptor for the next segment. Writes resume when one is free.
    #[error("no file descriptor is free for the log")]
    NoDescriptor,
    /// A write or fsync failed. The contents of the page cache are unknown, so writes are refused until a restart has
    /// read the log again.
    #[error("failed to persist the log; restart to recover")]
    Poisoned,
    /// Like `Poisoned`, caused by a full disk.
    #[error("failed to persist the log for want of space; free space on its device, then restart")]
    Starved,
}

impl LogError {
    /// Classifies a transient write error; returns `None` for other errors.
    fn transient(error: &io::Error) -> Option<Self> {
        let errno = Errno::from_io_error(error);
        if is_out_of_space(error) {
            Some(Self::Full)
        } else if matches!(errno, Some(Errno::MFILE | Errno::NFILE)) {
            Some(Self::NoDescriptor)
        } else {
            None
        }
    }

    /// Whether writes are refused until a restart.
    pub fn is_final(&self) -> bool {
        matches!(self, Self::Poisoned | Self::Starved)
    }
}

/// Whether an error means that the disk is full or a quota is exceeded.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

struct Writer {
    file: Arc<dyn DiskFile>,
    /// LSN of the first byte of `file`.
    base: Lsn,
    /// Bytes written to `file`.
    offset: u64,
    /// Closed segments that are not synced yet, oldest first.
    ended: Vec<Arc<dyn DiskFile>>,
    /// Batches that wait for space on the disk or for the ring, oldest first.
    queue: VecDeque<Batch>,
    /// LSN beyond which no batch is written, because the ring may lack a part of a joint write in it.
    limit: Lsn,
    /// Number of joint writes that have begun.
    joints: u64,
}

/// Maximum number of closed segments that wait for a sync. Beyond it, writers sync themselves.
const ENDED_MAX: usize = 8;

/// A segment's number and its file.
type Numbered = (u64, Arc<dyn DiskFile>);

/// The files of one log.
///
/// ```text
///  purged ▕ segment n      ▕ n + 1      ▕ newest
///  ░░░░░░░▕████████████████▕████████▒▒▒▒▕▒▒▒▒▒▒▒▒▒▒··········     █ on disk  ▒ in the page cache  · in the frame
///         oldest_lsn     ≤    synced    ≤   written  ≤   head
/// ```
///
/// `durable` lies between `synced` and `written`. All positions only grow. A new segment has the next number, and begins at the LSN at which the previous one
/// ends. Only recovery from damage leaves gaps.
///
/// Lock order: `syncing`, `writer`, `ahead`.
pub struct Log {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    writer: Mutex<Writer, order::LogWriter>,
    /// Serialises syncs. Otherwise one could succeed after another has consumed a failure, or report data as durable
    /// that an earlier sync is still writing.
    syncing: Mutex<(), order::LogSync>,
    /// Number of the next segment, if its file was created in advance. Held while a segment file is created, and while
    /// `newest` changes.
    ahead: Mutex<Option<u64>>,
    /// The newest segment, whose descriptor readers share with the writer.
    open: Mutex<Numbered, order::Innermost>,
    /// The readers that get a copy of the written bytes.
    readers: Mutex<Vec<Weak<Recent>>>,
    written: AtomicLsn,
    durable: AtomicLsn,
    synced: AtomicLsn,
    /// Whether the writer has a limit.
    is_held: AtomicBool,
    poisoned: AtomicBool,
    /// Whether a full disk poisoned the log.
    starved: AtomicBool,
    full: AtomicBool,
    /// Whether the log lacks a file descriptor rather than space.
    lacks_descriptor: AtomicBool,
    syncs: AtomicU64,
    timing: Timing,
    newest: AtomicU64,
    segments: Mutex<BTreeMap<u64, SegmentInfo>, order::Innermost>,
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log")
            .field("directory", &self.directory)
            .finish_non_exhaustive()
    }
}

impl Log {
    /// Continues a log that was recovered or created.
    pub fn new(disk: Arc<dyn Disk>, directory: PathBuf, recovered: Recovered) -> Self {
        let head = recovered.base + recovered.position.offset;
        let synced = if recovered.is_new { Lsn::ZERO } else { head };
        Self {
            disk,
            directory,
            open: Mutex::new((recovered.position.segment, Arc::clone(&recovered.file))),
            writer: Mutex::new(Writer {
                file: recovered.file,
                base: recovered.base,
                offset: recovered.position.offset,
                ended: Vec::new(),
                queue: VecDeque::new(),
                limit: Lsn::MAX,
                joints: 0,
            }),
            syncing: Mutex::new(()),
            ahead: Mutex::new(None),
            readers: Mutex::default(),
            written: AtomicLsn::new(head),
            durable: AtomicLsn::new(synced),
            synced: AtomicLsn::new(synced),
            is_held: AtomicBool::new(false),
            poisoned: AtomicBool::new(false),
            starved: AtomicBool::new(false),
            full: AtomicBool::new(false),
            lacks_descriptor: AtomicBool::new(false),
            syncs: AtomicU64::new(0),
            timing: Timing::default(),
            newest: AtomicU64::new(recovered.position.segment),
            segments: Mutex::new(recovered.segments),
        }
    }

    /// Returns the LSN up to which the log was written to the kernel.
    #[inline]
    pub fn written(&self) -> Lsn {
        self.written.load(Ordering::Acquire)
    }

    /// Returns the LSN up to which the log's own files are synced.
    #[inline]
    pub fn synced(&self) -> Lsn {
        self.synced.load(Ordering::Acquire)
    }

    /// Whether the end of the log is not written until the ring has a joint write in it.
    #[inline]
    pub fn is_held(&self) -> bool {
        self.is_held.load(Ordering::Acquire)
    }

    /// Returns the LSN up to which the log survives a power loss, in its files or in the ring.
    #[inline]
    pub fn durable(&self) -> Lsn {
        self.durable.load(Ordering::Acquire)
    }

    /// Whether the log refuses writes until a restart.
    pub fn is_poisoned(&self) -> bool {
        self.poisoned.load(Ordering::Acquire)
    }

    /// Whether the last write failed for lack of space or file descriptors. The next flush retries it.
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Acquire)
    }

    /// Returns the number of syncs since startup.
    pub fn syncs(&self) -> u64 {
        self.syncs.load(Ordering::Relaxed)
    }

    /// Returns the histogram of fsync durations.
    pub fn timing(&self) -> &Timing {
        &self.timing
    }

    /// Returns the error that poisoned the log.
    fn poison(&self) -> LogError {
        if self.starved.load(Ordering::Acquire) {
            LogError::Starved
        } else {
            LogError::Poisoned
        }
    }

    /// Refuses writes until a restart, because the state in memory does not match the log.
    pub(crate) fn give_up(&self, error: &(dyn std::error::Error + 'static)) {
        tracing::error!(
            error,
            directory = %self.directory.display(),
            "the data has to be recovered from the log, refusing writes until restart"
        );
        self.poisoned.store(true, Ordering::Release);
    }

    /// Fails if the log refuses writes until a restart.
    pub fn check_intact(&self) -> Result<(), LogError> {
        if self.is_poisoned() {
            return Err(self.poison());
        }
        Ok(())
    }

    /// Fails if the log refuses writes.
    pub fn check(&self) -> Result<(), LogError> {
        if self.is_poisoned() {
            Err(self.poison())
        } else if self.is_full() && self.lacks_descriptor.load(Ordering::Acquire) {
            Err(LogError::NoDescriptor)
        } else if self.is_full() {
            Err(LogError::Full)
        } else {
            Ok(())
        }
    }

    /// Writes the log to the kernel at least up to the LSN `upto`, unless it [is held](Self::is_held). One caller
    /// writes the entries of all threads.
    pub fn flush<T: Tail>(
        &self,
        upto: Lsn,
        tail: &Mutex<T, order::Commit>,
    ) -> Result<(), LogError> {
        if self.written() >= upto {
            return Ok(());
        }
        let mut writer = self.writer.lock();
        if self.written() >= upto {
            return Ok(());
        }
        self.check_intact()?;
        self.enqueue(&mut writer, tail);
        match self.write_queue(&mut writer) {
            Err(_) if self.written() >= upto => Ok(()),
            outcome => outcome,
        }
    }

    fn enqueue<T: Tail>(&self, writer: &mut Writer, tail: &Mutex<T, order::Commit>) {
        writer.queue.extend(tail.lock().frame().take(self.synced()));
    }

    /// Writes the batches up to the limit. One that fails is kept for the next try.
    fn write_queue(&self, writer: &mut Writer) -> Result<(), LogError> {
        while let Some(mut batch) = writer.queue.pop_front_if(|it| it.end <= writer.limit) {
            if let Err(error) = self.write_batch(writer, &mut batch) {
                writer.queue.push_front(batch);
                return Err(error);
            }
            buffers::WRITTEN.give(batch.bytes);
        }
        Ok(())
    }

    fn write_batch(&self, writer: &mut Writer, batch: &mut Batch) -> Result<(), LogError> {
        assert_eq!(
            writer.base + writer.offset + batch.bytes.len() as u64,
            batch.end,
            "a batch continues where the file ends"
        );
        match self.write_parts(writer, batch) {
            // A failed sync has lost data, even if its cause was a full disk.
            _ if self.is_poisoned() => Err(self.poison()),
            Ok(()) => {
                self.full.store(false, Ordering::Release);
                assert!(self.written() <= batch.end, "the log only grows");
                assert_eq!(
                    writer.base + writer.offset,
                    batch.end,
                    "a batch ends at the LSN at which it was framed"
                );
                self.written.store(batch.end, Ordering::Release);
                Ok(())
            }
            Err(error) => Err(self.note_failure(&error)),
        }
    }

    /// Refuses writes after one has failed: until the next one succeeds if the error is transient, and else for good.
    fn note_failure(&self, error: &io::Error) -> LogError {
        let Some(obstacle) = LogError::transient(error) else {
            tracing::error!(
                error = error as &dyn std::error::Error,
                directory = %self.directory.display(),
                "log write failed, refusing writes until restart"
            );
            self.poisoned.store(true, Ordering::Release);
            return self.poison();
        };
        let lacks_descriptor = matches!(obstacle, LogError::NoDescriptor);
        self.lacks_descriptor
            .store(lacks_descriptor, Ordering::Release);
        if !self.full.swap(true, Ordering::AcqRel) {
            tracing::error!(
                error = &obstacle as &dyn std::error::Error,
                directory = %self.directory.display(),
                "log not written, refusing writes until it is"
            );
        }
        obstacle
    }

    /// Writes the batch, and removes the written parts from it. A retry therefore continues where an error stopped it,
    /// and overwrites a partial write in place.
    fn write_parts(&self, writer: &mut Writer, batch: &mut Batch) -> io::Result<()> {
        while let Some(roll) = batch.rolls.first() {
            let at = roll.at;
            self.write_at(writer, batch, at)?;
            for later in &mut batch.rolls {
                later.at -= at;
            }
            // A closed segment normally waits for the next sync, and keeps its file open until then. If syncs fall
            // behind, the writer syncs it here, which bounds the number of open files.
            let waits = writer.ended.len() < ENDED_MAX;
            if !waits {
                self.sync_file(&*writer.file).map_err(io::Error::other)?;
            }
            let Some(SegmentStart { segment: info, .. }) = batch.rolls.first() else {
                break;
            };
            assert_eq!(
                info.number,
                self.newest() + 1,
                "segments are numbered without gaps"
            );
            assert_eq!(
                info.base,
                writer.base + writer.offset,
                "a segment begins where the previous one ends"
            );
            let file = self.begin_segment(info)?;
            writer.base = info.base;
            let ended = std::mem::replace(&mut writer.file, file);
            if waits {
                writer.ended.push(ended);
            }
            writer.offset = 0;
            batch.rolls.remove(0);
        }
        let rest = batch.bytes.len();
        self.write_at(writer, batch, rest)
    }

    /// Writes the first `count` bytes of the batch to the newest segment, and removes them.
    fn write_at(&self, writer: &mut Writer, batch: &mut Batch, count: usize) -> io::Result<()> {
        if count == 0 {
            return Ok(());
        }
        let bytes = &batch.bytes[..count];
        writer.file.append(writer.offset, bytes)?;
        // The beginning of a segment is not copied, so that no copy spans two segments.
        if writer.offset > 0 {
            self.copy_to_readers(writer.base + writer.offset, bytes);
        }
        writer.offset += count as u64;
        batch.bytes.drain(..count);
        Ok(())
    }

    fn copy_to_readers(&self, start: Lsn, bytes: &[u8]) {
        for recent in self.readers.lock().iter().filter_map(Weak::upgrade) {
            recent.add(start, bytes);
        }
    }

    /// Copies the bytes that are written from now on to `recent`, until it is dropped.
    pub(super) fn subscribe(&self, recent: &Arc<Recent>) {
        let mut readers = self.readers.lock();
        readers.retain(|reader| reader.strong_count() > 0);
        readers.push(Arc::downgrade(recent));
    }

    /// Opens the file of a new segment, or creates it if that was not done in advance.
    fn begin_segment(&self, info: &SegmentInfo) -> io::Result<Arc<dyn DiskFile>> {
        let mut ahead = self.ahead.lock();
        let path = path_of(&self.directory, info.number);
        let mut prepared = None;
        if let Some(number) = ahead.take() {
            assert_eq!(
                number, info.number,
                "only the next segment is created ahead"
            );
            prepared = self.disk.open(&path).ok();
        }
        if prepared.is_none() && self.synced() == Lsn::ZERO {
            let mut above = Self::directories_above(&self.directory);
            above.try_for_each(|it| self.disk.sync_directory(it))?;
        }
        let file = match prepared {
            Some(file) => file,
            None => self.disk.create(&path)?,
        };
        *self.open.lock() = (info.number, Arc::clone(&file));
        let replaced = self.segments.lock().insert(info.number, info.clone());
        assert!(replaced.is_none(), "a segment begins once");
        self.newest.store(info.number, Ordering::Release);
        Ok(file)
    }
}

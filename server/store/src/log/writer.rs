//! The log writer. It writes framed entries once per I/O turn, and syncs the segments in order on request.
//!
//! ```text
//!  flush:  frame ─ writer ─▶ newest file        no fsync, not even where a segment ends
//!  sync:   closed files in order, newest file ─▶ durable moves; then the next file is created ahead
//! ```
//!
//! After a power loss, recovery truncates all unsynced segments as one torn tail.

mod files;

use super::buffers;
use super::frame::{Batch, SegmentStart, Tail};
use super::recent::Recent;
use super::recover::Recovered;
use super::segment::{SegmentInfo, path_of};
use super::timing::Timing;
use crate::disk::{Disk, DiskFile};
use crate::lsn::{AtomicLsn, Lsn};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;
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
    /// Closed segments that are not durable yet, oldest first.
    ended: Vec<Arc<dyn DiskFile>>,
    batch: Batch,
    /// Whether `batch` is left over from a write that failed transiently.
    stuck: bool,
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
///         oldest_lsn     ≤   durable    ≤   written  ≤   head
/// ```
///
/// All four positions only grow. A new segment has the next number, and begins at the LSN at which the previous one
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
    /// Continues a recovered log, which is entirely durable.
    pub fn new(disk: Arc<dyn Disk>, directory: PathBuf, recovered: Recovered) -> Self {
        let head = recovered.base + recovered.position.offset;
        Self {
            disk,
            directory,
            open: Mutex::new((recovered.position.segment, Arc::clone(&recovered.file))),
            writer: Mutex::new(Writer {
                file: recovered.file,
                base: recovered.base,
                offset: recovered.position.offset,
                ended: Vec::new(),
                batch: Batch::default(),
                stuck: false,
            }),
            syncing: Mutex::new(()),
            ahead: Mutex::new(None),
            readers: Mutex::default(),
            written: AtomicLsn::new(head),
            durable: AtomicLsn::new(head),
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

    /// Returns the LSN up to which the log is synced.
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

    /// Writes the log to the kernel at least up to the LSN `upto`. One caller writes the entries of all threads.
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
        if self.is_poisoned() {
            return Err(self.poison());
        }
        let writer = &mut *writer;
        if !writer.stuck {
            tail.lock().frame().take(self.durable(), &mut writer.batch);
        }
        self.write_batch(writer)?;
        if self.written() < upto {
            // That was the retry of a stuck batch, and more has been appended since.
            tail.lock().frame().take(self.durable(), &mut writer.batch);
            self.write_batch(writer)?;
        }
        debug_assert!(
            self.written() >= upto,
            "a flush never asks for bytes beyond the head"
        );
        Ok(())
    }

    fn write_batch(&self, writer: &mut Writer) -> Result<(), LogError> {
        assert_eq!(
            writer.base + writer.offset + writer.batch.bytes.len() as u64,
            writer.batch.end,
            "a batch continues where the file ends"
        );
        match self.write_parts(writer) {
            // A failed sync has lost data, even if its cause was a full disk.
            _ if self.is_poisoned() => Err(self.poison()),
            Ok(()) => {
                writer.stuck = false;
                self.full.store(false, Ordering::Release);
                assert!(self.written() <= writer.batch.end, "the log only grows");
                assert_eq!(
                    writer.base + writer.offset,
                    writer.batch.end,
                    "a batch ends at the LSN at which it was framed"
                );
                self.written.store(writer.batch.end, Ordering::Release);
                buffers::WRITTEN.give(std::mem::take(&mut writer.batch.bytes));
                Ok(())
            }
            Err(error) => {
                if let Some(transient) = LogError::transient(&error) {
                    return Err(self.defer_batch(writer, transient));
                }
                tracing::error!(
                    error = &error as &dyn std::error::Error,
                    directory = %self.directory.display(),
                    "log write failed, refusing writes until restart"
                );
                self.poisoned.store(true, Ordering::Release);
                Err(self.poison())
            }
        }
    }

    /// Keeps the batch for the next try, and refuses writes until one succeeds.
    fn defer_batch(&self, writer: &mut Writer, obstacle: LogError) -> LogError {
        writer.stuck = true;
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
    fn write_parts(&self, writer: &mut Writer) -> io::Result<()> {
        while let Some(roll) = writer.batch.rolls.first() {
            let at = roll.at;
            self.write_at(writer, at)?;
            for later in &mut writer.batch.rolls {
                later.at -= at;
            }
            // A closed segment normally waits for the next sync, and keeps its file open until then. If syncs fall
            // behind, the writer syncs it here, which bounds the number of open files.
            let waits = writer.ended.len() < ENDED_MAX;
            if !waits {
                self.sync_file(&*writer.file).map_err(io::Error::other)?;
            }
            let Some(SegmentStart { segment: info, .. }) = writer.batch.rolls.first() else {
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
            writer.batch.rolls.remove(0);
        }
        let rest = writer.batch.bytes.len();
        self.write_at(writer, rest)
    }

    /// Writes the first `count` bytes of the batch to the newest segment, and removes them.
    fn write_at(&self, writer: &mut Writer, count: usize) -> io::Result<()> {
        if count == 0 {
            return Ok(());
        }
        let bytes = &writer.batch.bytes[..count];
        writer.file.append(writer.offset, bytes)?;
        // The beginning of a segment is not copied, so that no copy spans two segments.
        if writer.offset > 0 {
            self.copy_to_readers(writer.base + writer.offset, bytes);
        }
        writer.offset += count as u64;
        writer.batch.bytes.drain(..count);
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

    /// Syncs everything written so far and returns the durable LSN. A failure poisons the log: the kernel may have
    /// dropped the dirty pages, so a retry could succeed without saving them (fsyncgate).
    pub fn sync(&self) -> Result<Lsn, LogError> {
        let _one_at_a_time = self.syncing.lock();
        if self.is_poisoned() {
            return Err(self.poison());
        }
        // The position and the files are taken together, so the files hold every byte up to it. Writes continue during
        // the fsync, and become durable with the next one.
        let mut writer = self.writer.lock();
        let upto = self.written();
        assert!(self.durable() <= upto, "only written bytes are durable");
        if upto == self.durable() {
            return Ok(upto);
        }
        let ended = std::mem::take(&mut writer.ended);
        let newest = Arc::clone(&writer.file);
        drop(writer);

        for file in ended.iter().chain([&newest]) {
            self.sync_file(&**file)?;
        }
        // A writer may have synced one of these files meanwhile, and received the error that this sync would have got.
        if self.is_poisoned() {
            return Err(self.poison());
        }
        self.syncs.fetch_add(1, Ordering::Relaxed);
        self.durable.fetch_max(upto, Ordering::AcqRel);
        assert!(
            self.durable() <= self.written(),
            "only written bytes become durable"
        );
        self.create_ahead();
        Ok(self.durable())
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

    fn sync_file(&self, file: &dyn DiskFile) -> Result<(), LogError> {
        let begun = Instant::now();
        let done = file.sync();
        self.timing.note(begun.elapsed());
        done.map_err(|error| {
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

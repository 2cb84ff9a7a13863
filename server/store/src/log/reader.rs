//! Reads a log while it grows, for example to ship it over a link.
//!
//! The page cache serves as the replication backlog. A reader that clients wait for can also ask for a copy of the
//! newest bytes, which saves it the system call.

use super::buffers;
use super::cursor::Cursor;
use super::format::{
    BLOCK_BYTES, Class, Damage, Entry, FragmentKind, block_padding, read_fragment,
};
use super::recent::{Recent, RecentBudget};
use super::segment::Position;
use super::writer::Log;
use crate::disk::DiskFile;
use crate::lsn::Lsn;
use std::io;
use std::ops::Range;
use std::sync::Arc;

const CHUNK_BYTES: usize = 8 * BLOCK_BYTES;

/// An error of a [`LogReader`].
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The segment was purged under the reader: the receiver needs a full resync.
    #[error("log position {position:?} was purged")]
    Purged {
        /// The requested position.
        position: Position,
    },
    /// The bytes are damaged.
    #[error("log damaged at segment {} offset {}: {damage}", position.segment, position.offset)]
    Damaged {
        /// The position of the invalid fragment.
        position: Position,
        /// The kind of damage.
        damage: Damage,
    },
    /// A file operation failed.
    #[error("failed to read log segment {segment}")]
    Io {
        /// Number of the segment.
        segment: u64,
        /// The error of the operating system.
        source: io::Error,
    },
}

/// Reads entries in order, from a segment's start or an entry's start.
pub struct LogReader {
    log: Arc<Log>,
    file: Arc<dyn DiskFile>,
    segment: u64,
    base: Lsn,
    offset: u64,
    /// The first `held` bytes are those of the file from `chunk_at` on. It keeps its size, so it is zeroed only once.
    chunk: Vec<u8>,
    held: usize,
    chunk_at: u64,
    whole: Vec<u8>,
    /// Number and base of the next segment, once it exists.
    next: Option<(u64, Lsn)>,
    recent: Option<Arc<Recent>>,
}

impl std::fmt::Debug for LogReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogReader")
            .field("segment", &self.segment)
            .field("offset", &self.offset)
            .finish_non_exhaustive()
    }
}

impl LogReader {
    /// Opens a reader at `lsn`, which must be the start of an entry or of a segment.
    pub fn open(log: Arc<Log>, lsn: Lsn) -> Result<Self, ReadError> {
        let info = log
            .segments()
            .into_iter()
            .rev()
            .find(|info| info.base <= lsn);
        let Some(info) = info else {
            return Err(ReadError::Purged {
                position: Position::default(),
            });
        };
        let file = open_segment(&log, info.number)?;
        Ok(Self {
            log,
            file,
            segment: info.number,
            base: info.base,
            offset: lsn - info.base,
            chunk: Vec::new(),
            held: 0,
            chunk_at: 0,
            whole: Vec::new(),
            next: None,
            recent: None,
        })
    }

    /// Keeps the bytes that are written from now on in memory until they are read, as far as the budget allows. Further
    /// calls have no effect.
    pub fn keep_recent(&mut self, budget: &RecentBudget) {
        if self.recent.is_none() {
            let recent = Arc::new(Recent::new(budget.clone()));
            self.log.subscribe(&recent);
            self.recent = Some(recent);
        }
    }

    /// Whether all entries up to `limit` are in memory. A later write may drop them, and they then come from the file.
    pub fn is_in_memory(&self, limit: Lsn) -> bool {
        let recent = self.recent.as_ref();
        recent.is_some_and(|recent| recent.covers(self.lsn(), limit))
    }

    /// Returns the LSN of the next entry.
    pub fn lsn(&self) -> Lsn {
        self.base + self.offset
    }

    /// Returns the position of the next entry.
    pub fn position(&self) -> Position {
        Position {
            segment: self.segment,
            offset: self.offset,
        }
    }

    /// Returns the next entry, or `None` if the reader has reached `limit`, which must be the end of a written entry.
    /// An error does not move the reader.
    pub fn next(&mut self, limit: Lsn) -> Result<Option<Entry<'_>>, ReadError> {
        loop {
            if self.lsn() >= limit {
                return Ok(None);
            }
            if !self.advance_segment()? {
                break;
            }
        }
        let begun = self.offset;
        let (class, range) = match self.entry() {
            Ok(found) => found,
            Err(error) => {
                self.offset = begun;
                return Err(error);
            }
        };
        debug_assert!(self.offset > begun, "each entry moves the reader");
        let payload = match range {
            Some(range) => &self.chunk[range],
            None => &self.whole,
        };
        Ok(Some(Entry {
            class,
            start: self.base + begun,
            end: self.base + self.offset,
            payload,
        }))
    }

    /// Releases the buffers until the next read. For a reader that may be idle for long.
    pub fn rest(&mut self) {
        buffers::READ.give(std::mem::take(&mut self.chunk));
        self.held = 0;
        self.chunk_at = 0;
        self.whole = Vec::new();
        if let Some(recent) = &self.recent {
            recent.release(self.lsn());
        }
    }

    /// Skips a damaged entry in the same way as recovery. Returns false if no entry follows.
    pub fn skip_damage(&mut self) -> Result<bool, ReadError> {
        let segment = self.segment;
        let failed = |source| ReadError::Io { segment, source };
        let mut cursor = Cursor::new(&*self.file).map_err(failed)?;
        cursor.offset = self.offset;
        if cursor.skip_damage().map_err(failed)? {
            self.offset = cursor.offset;
        } else if let Some((_, base)) = self.next {
            self.offset = base - self.base;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Reads the entry at `offset`. Returns the range of its payload in `chunk`, or `None` if it was assembled in
    /// `whole`.
    fn entry(&mut self) -> Result<(Class, Option<Range<usize>>), ReadError> {
        self.whole.clear();
        let mut class = None;
        loop {
            self.offset += block_padding(self.offset) as u64;
            self.fill()?;
            let at = (self.offset - self.chunk_at) as usize;
            let offset = self.offset;
            let position = self.position();
            let damaged = |damage| ReadError::Damaged { position, damage };
            let fragment = read_fragment(&self.chunk[at..self.held], offset).map_err(damaged)?;
            let advance = fragment.advance;
            let part = fragment.part;
            let length = fragment.payload.len();
            let in_order = class.is_none()
                == matches!(part, FragmentKind::Full | FragmentKind::First)
                && class.is_none_or(|begun| begun == fragment.class);
            if !in_order {
                return Err(damaged(Damage::Order));
            }
            let begun = fragment.class;
            class = Some(begun);
            self.offset += advance as u64;
            let range = at + advance - length..at + advance;
            if part == FragmentKind::Full {
                return Ok((begun, Some(range)));
            }
            self.whole.extend_from_slice(&self.chunk[range]);
            if part == FragmentKind::Last {
                return Ok((begun, None));
            }
        }
    }

    /// Moves to the next segment if this one has ended. Returns whether it moved.
    fn advance_segment(&mut self) -> Result<bool, ReadError> {
        if self.next.is_none() && self.log.newest() > self.segment {
            self.next = self.log.segment_after(self.segment);
        }
        let Some((number, base)) = self.next else {
            return Ok(false);
        };
        let purged = Err(ReadError::Purged {
            position: self.position(),
        });
        if number != self.segment + 1 {
            // The next segment was purged, so only the file length shows where this one ends.
            let segment = self.segment;
            let length = self.file.len();
            let length = length.map_err(|source| ReadError::Io { segment, source })?;
            return if self.offset < length {
                Ok(false)
            } else {
                purged
            };
        }
        if base > self.lsn() {
            return Ok(false);
        }
        self.file = open_segment(&self.log, number)?;
        self.segment = number;
        self.base = base;
        self.offset = 0;
        self.held = 0;
        self.chunk_at = 0;
        self.next = None;
        Ok(true)
    }

    /// Loads the fragment at `offset` and what follows it into the chunk.
    fn fill(&mut self) -> Result<(), ReadError> {
        let block = self.offset / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
        let held_to = self.chunk_at + self.held as u64;
        let whole_block = held_to >= block + BLOCK_BYTES as u64;
        if self.offset >= self.chunk_at
            && self.offset < held_to
            && (whole_block || self.holds_entry())
        {
            return Ok(());
        }
        if self.chunk.is_empty() {
            self.chunk = buffers::READ.take();
            self.chunk.resize(CHUNK_BYTES, 0);
        }
        let lsn = self.lsn();
        if let Some(recent) = &self.recent
            && let Some(count) = recent.copy(lsn, &mut self.chunk)
        {
            self.held = count;
            self.chunk_at = self.offset;
            return Ok(());
        }
        self.held = 0;
        let count = self
            .file
            .read_at(block, &mut self.chunk)
            .map_err(|source| ReadError::Io {
                segment: self.segment,
                source,
            })?;
        self.held = count;
        self.chunk_at = block;
        if self.offset > block + count as u64 {
            return Err(ReadError::Damaged {
                position: self.position(),
                damage: Damage::Short,
            });
        }
        Ok(())
    }

    /// Whether the chunk contains the whole fragment at `offset`.
    fn holds_entry(&self) -> bool {
        let at = (self.offset - self.chunk_at) as usize;
        let bytes = &self.chunk[at..self.held];
        bytes.len() >= super::format::FRAGMENT_HEADER
            && bytes.len()
                >= super::format::FRAGMENT_HEADER
                    + usize::from(u16::from_le_bytes([bytes[4], bytes[5]]))
    }
}

fn open_segment(log: &Log, segment: u64) -> Result<Arc<dyn DiskFile>, ReadError> {
    let position = Position { segment, offset: 0 };
    log.open_segment(segment).map_err(|source| {
        if source.kind() == io::ErrorKind::NotFound {
            ReadError::Purged { position }
        } else {
            ReadError::Io { segment, source }
        }
    })
}

//! The end of the log in memory: frames entries and decides where segments begin. Does no I/O.

use super::buffers;
use super::format::{Class, SYNC_POINT_BYTES, append_entry, block_room};
use super::joint::Joint;
use super::recover::Recovered;
use super::segment::{Position, SegmentHead, SegmentInfo};
use crate::lsn::Lsn;
use tandem_merge::{Origins, VersionVector};

/// Sizes of a log.
#[derive(Debug, Clone, Copy)]
pub struct LogOptions {
    /// A segment is closed at the first entry beyond this size, in bytes (`binlog-file-size`).
    pub segment_bytes: u64,
}

/// The in-memory end of the log, where entries are framed under the commit lock.
///
/// ```text
/// sync_point ≤ synced ≤ head = base + offset
/// `pending` holds the last bytes before the head, which the writer has not taken yet
/// ```
#[derive(Debug)]
pub struct Frame {
    pending: Vec<u8>,
    /// The segments that begin in `pending`.
    rolls: Vec<SegmentStart>,
    segment: u64,
    base: Lsn,
    offset: u64,
    segment_bytes: u64,
    /// Offset at or beyond which the next record starts a new segment.
    roll_from: u64,
    announced: usize,
    sync_point: Lsn,
}

/// The start of a new segment within bytes that are not written yet.
#[derive(Debug)]
pub(super) struct SegmentStart {
    /// Number of those bytes that belong to earlier segments.
    pub(super) at: usize,
    pub(super) segment: SegmentInfo,
}

/// Bytes taken from a [`Frame`] for writing.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) bytes: Vec<u8>,
    pub(super) rolls: Vec<SegmentStart>,
    pub(super) end: Lsn,
}

impl Frame {
    /// Continues at the end of a recovered log. After damage, the first record starts a new segment, so that recovery
    /// finds it and no origin index is assigned twice.
    pub fn resume(recovered: &Recovered, options: LogOptions) -> Self {
        Self {
            pending: Vec::new(),
            rolls: Vec::new(),
            segment: recovered.position.segment,
            base: recovered.base,
            offset: recovered.position.offset,
            segment_bytes: options.segment_bytes,
            roll_from: if recovered.is_damaged {
                0
            } else {
                options.segment_bytes
            },
            announced: recovered.announced.len(),
            sync_point: Lsn::ZERO,
        }
    }

    /// Returns the LSN of the end of the log.
    #[inline]
    pub fn head(&self) -> Lsn {
        self.base + self.offset
    }

    /// Returns the head as a segment number and offset.
    pub fn position(&self) -> Position {
        Position {
            segment: self.segment,
            offset: self.offset,
        }
    }

    /// Appends one record and returns its end LSN. First starts a new segment and announces new origins if necessary.
    /// `origins` and `vv` are the state before this record.
    #[inline]
    pub fn append(&mut self, parts: [&[u8]; 2], origins: &Origins, vv: &VersionVector) -> Lsn {
        self.append_part(None, parts, origins, vv)
    }

    /// Like [`append`](Self::append), for a record that may be a part of a joint write.
    #[inline]
    pub fn append_part(
        &mut self,
        joint: Option<&Joint>,
        parts: [&[u8]; 2],
        origins: &Origins,
        vv: &VersionVector,
    ) -> Lsn {
        if self.pending.capacity() == 0 {
            self.pending = buffers::WRITTEN.take();
        }
        if self.offset >= self.roll_from {
            self.roll(origins, vv);
        }
        if self.announced < origins.len() {
            self.announce(origins);
        }
        if let Some(joint) = joint {
            let note = [&joint.encode()[..], &[]];
            self.offset = append_entry(&mut self.pending, self.offset, Class::SyncPoint, note);
        }
        self.offset = append_entry(&mut self.pending, self.offset, Class::Record, parts);
        self.head()
    }

    #[cold]
    fn announce(&mut self, origins: &Origins) {
        for (_, origin) in origins.iter().skip(self.announced) {
            let mut bytes = Vec::new();
            origin.encode(&mut bytes);
            self.offset =
                append_entry(&mut self.pending, self.offset, Class::Origin, [&bytes, &[]]);
        }
        self.announced = origins.len();
    }

    /// Begins a new segment.
    #[cold]
    pub fn roll(&mut self, origins: &Origins, vv: &VersionVector) {
        self.base = self.head();
        self.segment += 1;
        self.offset = 0;
        self.roll_from = self.segment_bytes;
        let head = SegmentHead {
            number: self.segment,
            base: self.base,
            origins: origins.clone(),
            vv: vv.clone(),
        };
        self.rolls.push(SegmentStart {
            at: self.pending.len(),
            segment: head.info(),
        });
        self.offset = append_entry(&mut self.pending, 0, Class::Head, [&head.encode(), &[]]);
        self.announced = origins.len();
    }

    /// Takes the pending bytes, if there are any. Adds a sync point if `synced` has advanced and the block has room for
    /// it, because recovery only recognises unfragmented ones.
    pub(super) fn take(&mut self, synced: Lsn) -> Option<Batch> {
        if self.pending.is_empty() {
            return None;
        }
        if synced > self.sync_point && block_room(self.offset) >= SYNC_POINT_BYTES {
            self.append_sync_point(synced);
        }
        Some(Batch {
            bytes: std::mem::take(&mut self.pending),
            rolls: std::mem::take(&mut self.rolls),
            end: self.head(),
        })
    }

    fn append_sync_point(&mut self, synced: Lsn) {
        assert!(
            synced <= self.head(),
            "a sync point never claims bytes beyond the head"
        );
        assert!(synced > self.sync_point, "sync points only grow");
        assert!(
            block_room(self.offset) >= SYNC_POINT_BYTES,
            "a sync point is never fragmented"
        );
        self.sync_point = synced;
        let sync_point = synced.0.to_le_bytes();
        self.offset = append_entry(
            &mut self.pending,
            self.offset,
            Class::SyncPoint,
            [&sync_point, &[]],
        );
    }

    /// Appends a final sync point on shutdown, so that recovery can distinguish later damage from a torn tail. Does
    /// nothing if the segment is full or the block has no room.
    pub fn seal(&mut self, synced: Lsn) {
        let room = block_room(self.offset);
        let is_announced = self.sync_point + SYNC_POINT_BYTES as u64 >= self.head();
        if synced > self.sync_point
            && !is_announced
            && room >= SYNC_POINT_BYTES
            && self.offset < self.roll_from
        {
            self.append_sync_point(synced);
        }
    }
}

/// The owner of a [`Frame`]: the commit state of a database.
pub trait Tail {
    /// Returns the frame, from which the writer takes its batches.
    fn frame(&mut self) -> &mut Frame;
}

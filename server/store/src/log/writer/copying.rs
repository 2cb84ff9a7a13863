//! The part of a log in a round of the ring: it provides the bytes that are not durable, and learns when they are.
//!
//! ```text
//! ──────────┼─────────────────────────┼────────────────────────┼──▶
//!        durable   read from files   written   copied from    end
//!                                              the queue, if the log is held
//! ```

use super::{Log, Writer};
use crate::log::frame::Tail;
use crate::log::piece::put_head;
use crate::log::segment::Position;
use crate::lsn::Lsn;
use std::io;
use std::sync::atomic::Ordering;
use tandem_lock::{Mutex, order};
use tandem_proto::StoredDatabase;

/// The end of a log that a round makes durable.
#[derive(Debug, Clone, Copy)]
pub(in crate::log) struct Due {
    /// LSN up to which it is in the files.
    pub(in crate::log) in_files: Lsn,
    pub(in crate::log) end: Lsn,
    /// For a held log: the number of joint writes that it has had up to `end`.
    pub(in crate::log) joints: Option<u64>,
}

impl Log {
    /// Stops writing the log until the ring has the joint write that is about to be appended.
    pub(in crate::log) fn hold(&self) {
        let mut writer = self.writer.lock();
        let taken = writer.queue.back().map_or(self.written(), |it| it.end);
        writer.limit = writer.limit.min(taken);
        writer.joints += 1;
        self.is_held.store(true, Ordering::Release);
    }

    /// Takes the framed entries of a held log, so that the next round finds them.
    pub(crate) fn stage<T: Tail>(&self, tail: &Mutex<T, order::Commit>) {
        self.enqueue(&mut self.writer.lock(), tail);
    }

    /// Returns what a round has to make durable, if anything. Appends the pieces that are not in the files to `out`.
    pub(in crate::log) fn due(&self, database: StoredDatabase, out: &mut Vec<u8>) -> Option<Due> {
        if !self.is_held() {
            let end = self.written();
            let due = Due {
                in_files: end,
                end,
                joints: None,
            };
            return (self.durable() < end && !self.is_poisoned()).then_some(due);
        }
        let writer = self.writer.lock();
        Some(Due {
            in_files: writer.base + writer.offset,
            end: self.copy_queue(&writer, database, out),
            joints: Some(writer.joints),
        })
    }

    /// Appends the queue as pieces, and returns its end.
    fn copy_queue(&self, writer: &Writer, database: StoredDatabase, out: &mut Vec<u8>) -> Lsn {
        let (mut segment, mut base) = (self.newest(), writer.base);
        let mut start = base + writer.offset;
        for batch in &writer.queue {
            let rolls = batch.rolls.iter().map(|it| (it.at, Some(&it.segment)));
            let mut from = 0;
            for (to, next) in rolls.chain([(batch.bytes.len(), None)]) {
                let offset = start - base;
                put_head(
                    out,
                    database,
                    Position { segment, offset },
                    start,
                    to - from,
                );
                out.extend_from_slice(&batch.bytes[from..to]);
                start += (to - from) as u64;
                from = to;
                if let Some(next) = next {
                    (segment, base) = (next.number, next.base);
                }
            }
        }
        start
    }

    /// Appends the bytes from the durable LSN up to `end` as pieces.
    pub(in crate::log) fn copy_files(
        &self,
        database: StoredDatabase,
        mut end: Lsn,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let durable = self.durable();
        while durable < end {
            let segments = self.segments.lock();
            let found = segments.values().rev().find(|it| it.base < end);
            let found = found.map(|it| (it.number, it.base));
            drop(segments);
            let (segment, base) = found.ok_or(io::ErrorKind::NotFound)?;
            let start = durable.max(base);
            let (offset, length) = (start - base, (end - start) as usize);
            put_head(out, database, Position { segment, offset }, start, length);
            let at = out.len();
            out.resize(at + length, 0);
            if self
                .open_segment(segment)?
                .read_at(offset, &mut out[at..])?
                < length
            {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            end = start;
        }
        Ok(())
    }

    /// Notes that the ring has what was due, and writes the batches that have waited for that.
    pub(in crate::log) fn release(&self, due: Due) {
        if let Some(joints) = due.joints {
            let mut writer = self.writer.lock();
            let is_free = writer.joints == joints;
            writer.limit = if is_free { Lsn::MAX } else { due.end };
            // The log reports a failure, and the next flush tries again.
            drop(self.write_queue(&mut writer));
            self.is_held.store(!is_free, Ordering::Release);
        }
        let durable = due.end.min(self.written());
        self.durable.fetch_max(durable, Ordering::AcqRel);
    }

    /// Refuses writes, because the ring has failed to take a joint write.
    pub(in crate::log) fn stay_held(&self, error: &io::Error) {
        self.note_failure(error);
    }
}

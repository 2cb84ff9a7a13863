//! Iterates over the entries of one segment, and skips damage.

use super::format::{
    BLOCK_BYTES, Class, Damage, FRAGMENT_HEADER, FragmentKind, SYNC_POINT_BYTES, block_padding,
    read_fragment, read_sync_point,
};
use crate::disk::DiskFile;
use crate::lsn::Lsn;
use std::io;
use std::ops::Range;

/// Bytes of a segment that are in memory at a time.
const WINDOW_BYTES: usize = 8 * BLOCK_BYTES;

/// A segment and how far it has been read.
pub(super) struct Cursor<'f> {
    file: &'f dyn DiskFile,
    /// Length of the file.
    pub(super) len: u64,
    /// Offset of the next entry.
    pub(super) offset: u64,
    /// Whole blocks from `window_at` on, as far as the file goes.
    window: Vec<u8>,
    window_at: u64,
    whole: Vec<u8>,
}

/// The location of an entry in its segment.
pub(super) struct EntryAt {
    pub(super) class: Class,
    /// Offset of its first byte.
    pub(super) offset: u64,
    /// Range of the payload in the cursor's window; empty if the payload was assembled from fragments.
    pub(super) range: Range<usize>,
}

impl<'f> Cursor<'f> {
    /// Starts at the beginning of a segment.
    pub(super) fn new(file: &'f dyn DiskFile) -> io::Result<Self> {
        Ok(Self {
            file,
            len: file.len()?,
            offset: 0,
            window: Vec::new(),
            window_at: 0,
            whole: Vec::new(),
        })
    }

    /// Returns the payload of the entry that [`next`](Self::next) returned last.
    pub(super) fn payload(&self, range: &Range<usize>) -> &[u8] {
        if range.is_empty() {
            &self.whole
        } else {
            self.window.get(range.clone()).unwrap_or_default()
        }
    }

    /// Loads the block of an offset. Returns the index of the offset in the window, at most its length.
    fn load(&mut self, offset: u64) -> io::Result<usize> {
        if !(self.window_at..self.window_at + self.window.len() as u64).contains(&offset) {
            self.window_at = offset - offset % BLOCK_BYTES as u64;
            self.window.resize(
                self.len
                    .saturating_sub(self.window_at)
                    .min(WINDOW_BYTES as u64) as usize,
                0,
            );
            let count = self.file.read_at(self.window_at, &mut self.window)?;
            self.window.truncate(count);
        }
        Ok(((offset - self.window_at) as usize).min(self.window.len()))
    }

    /// Returns the bytes from an offset on, at least those of its block.
    fn bytes(&mut self, offset: u64) -> io::Result<&[u8]> {
        let at = self.load(offset)?;
        Ok(&self.window[at..])
    }

    /// Returns the next entry, or `None` at the end.
    pub(super) fn next(&mut self) -> io::Result<Result<Option<EntryAt>, Damage>> {
        let start = self.offset;
        let mut offset = start;
        let mut class = None;
        self.whole.clear();
        if offset >= self.len {
            return Ok(Ok(None));
        }
        loop {
            offset += block_padding(offset) as u64;
            if class.is_none() && offset == self.len {
                self.offset = offset;
                return Ok(Ok(None));
            }
            let at = self.load(offset)?;
            let fragment = match read_fragment(&self.window[at..], offset) {
                Ok(fragment) => fragment,
                Err(damage) => return Ok(Err(damage)),
            };
            let opens = matches!(fragment.part, FragmentKind::Full | FragmentKind::First);
            if opens != class.is_none() || class.is_some_and(|begun| begun != fragment.class) {
                return Ok(Err(Damage::Order));
            }
            class = Some(fragment.class);
            offset += fragment.advance as u64;
            let end = at + fragment.advance;
            let range = if fragment.part == FragmentKind::Full {
                end - fragment.payload.len()..end
            } else {
                self.whole.extend_from_slice(fragment.payload);
                0..0
            };
            if matches!(fragment.part, FragmentKind::Full | FragmentKind::Last) {
                self.offset = offset;
                return Ok(Ok(Some(EntryAt {
                    class: fragment.class,
                    offset: start,
                    range,
                })));
            }
        }
    }

    /// Moves to the next entry after damage, and returns false if there is none. The length field of a damaged fragment
    /// is trusted if a valid fragment follows it. Otherwise the search continues at the next block, because a value in
    /// between may look like an entry.
    pub(super) fn skip_damage(&mut self) -> io::Result<bool> {
        let start = self.offset;
        let mut offset = start;
        loop {
            offset += block_padding(offset) as u64;
            let bytes = self.bytes(offset)?;
            if bytes.is_empty() {
                return Ok(false);
            }
            if let Ok(fragment) = read_fragment(bytes, offset) {
                let opens = matches!(fragment.part, FragmentKind::Full | FragmentKind::First);
                if opens && offset > start {
                    self.offset = offset;
                    return Ok(true);
                }
                offset += fragment.advance as u64;
            } else {
                let next_block = (offset / BLOCK_BYTES as u64 + 1) * BLOCK_BYTES as u64;
                offset = end_by_length(bytes, offset).unwrap_or(next_block);
            }
        }
    }

    /// Whether a sync point after the cursor shows that the log was durable beyond `lsn`. Checks every offset, because
    /// damage may hide where entries begin. A value that looks like such a sync point only causes a torn tail to be
    /// reported as corruption, which loses no more data.
    pub(super) fn was_durable(&mut self, base: Lsn, lsn: Lsn) -> io::Result<bool> {
        let mut from = self.offset + 1;
        // A sync point never crosses a block.
        while let bytes @ [_, ..] = self.bytes(from)? {
            let mut candidates = (from..).zip(bytes.windows(SYNC_POINT_BYTES));
            if candidates.any(|(at, window)| {
                read_sync_point(window).is_some_and(|point| point > lsn && point <= base + at)
            }) {
                return Ok(true);
            }
            from += bytes.len() as u64;
        }
        Ok(false)
    }
}

/// Returns the end of the damaged fragment at the start of `bytes` according to its length field, if a valid fragment
/// starts there.
fn end_by_length(bytes: &[u8], offset: u64) -> Option<u64> {
    let head = bytes.first_chunk::<FRAGMENT_HEADER>()?;
    let size = FRAGMENT_HEADER + usize::from(u16::from_le_bytes([head[4], head[5]]));
    let end = offset + size as u64;
    let is_inside = end / BLOCK_BYTES as u64 == offset / BLOCK_BYTES as u64;
    (is_inside && read_fragment(bytes.get(size..)?, end).is_ok()).then_some(end)
}

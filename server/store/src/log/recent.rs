//! Copies of newly written bytes, so that a reader at the end of a log need not read them back from the file.

use crate::lsn::Lsn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tandem_lock::{Mutex, order};

/// The number of unread bytes that a group of readers may keep in memory. Clones share it.
#[derive(Debug, Clone)]
pub struct RecentBudget {
    free_bytes: Arc<AtomicUsize>,
}

impl RecentBudget {
    /// Creates a budget of this many bytes.
    pub fn new(bytes: usize) -> Self {
        Self {
            free_bytes: Arc::new(AtomicUsize::new(bytes)),
        }
    }

    fn take(&self, bytes: usize) -> bool {
        let take = |free: usize| free.checked_sub(bytes);
        self.free_bytes.try_update(Relaxed, Relaxed, take).is_ok()
    }

    fn give(&self, bytes: usize) {
        self.free_bytes.fetch_add(bytes, Relaxed);
    }
}

/// Consecutive bytes of one segment, which end with a whole entry.
#[derive(Debug, Default)]
struct Kept {
    start: Lsn,
    bytes: Vec<u8>,
}

impl Kept {
    fn end(&self) -> Lsn {
        self.start + self.bytes.len() as u64
    }
}

/// The newest bytes of a log that one reader has not read. The file has them too, so they can be dropped at any time.
#[derive(Debug)]
pub(super) struct Recent {
    budget: RecentBudget,
    kept: Mutex<Kept, order::Innermost>,
}

impl Drop for Recent {
    fn drop(&mut self) {
        self.budget.give(self.kept.get_mut().bytes.len());
    }
}

impl Recent {
    pub(super) fn new(budget: RecentBudget) -> Self {
        Self {
            budget,
            kept: Mutex::default(),
        }
    }

    /// Keeps bytes that were just written at `start`. Earlier ones are dropped if there is a gap or no budget.
    pub(super) fn add(&self, start: Lsn, bytes: &[u8]) {
        let mut kept = self.kept.lock();
        if kept.end() != start || !self.budget.take(bytes.len()) {
            self.budget.give(kept.bytes.len());
            kept.start = start;
            kept.bytes = Vec::new();
            if !self.budget.take(bytes.len()) {
                return;
            }
        }
        kept.bytes.extend_from_slice(bytes);
    }

    /// Whether all bytes of this range are kept.
    pub(super) fn covers(&self, start: Lsn, end: Lsn) -> bool {
        let kept = self.kept.lock();
        kept.start <= start && end <= kept.end()
    }

    /// Copies the bytes from `start` on, as far as they fit. Returns their number, or `None` if they are not kept.
    pub(super) fn copy(&self, start: Lsn, out: &mut [u8]) -> Option<usize> {
        let kept = self.kept.lock();
        if !(kept.start..kept.end()).contains(&start) {
            return None;
        }
        let bytes = &kept.bytes[start.bytes_since(kept.start) as usize..];
        let count = bytes.len().min(out.len());
        out[..count].copy_from_slice(&bytes[..count]);
        Some(count)
    }

    /// Frees the bytes before an LSN.
    pub(super) fn release(&self, end: Lsn) {
        let mut kept = self.kept.lock();
        let count = end.min(kept.end()).bytes_since(kept.start);
        if count > 0 {
            kept.bytes = kept.bytes[count as usize..].to_vec();
            kept.start += count;
            self.budget.give(count as usize);
        }
    }
}

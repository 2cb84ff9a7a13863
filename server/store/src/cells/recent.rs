//! Remembers the objects that were loaded since the last check of the memory.

use std::collections::VecDeque;
use std::sync::atomic::AtomicUsize;
use tandem_lock::{Mutex, order};

/// A database's limits for loading, and the objects that it has loaded since they were set.
#[derive(Debug)]
pub(super) struct Loads {
    pub(super) key_bytes: AtomicUsize,
    pub(super) keys_bytes: AtomicUsize,
    pub(super) reply_bytes: AtomicUsize,
    pub(super) recent: Mutex<Recent, order::Innermost>,
}

#[derive(Debug, Default)]
pub(super) struct Recent {
    /// Hash and size of each object, the oldest first.
    pub(super) objects: VecDeque<(u64, usize)>,
    pub(super) bytes: usize,
    /// `None` if nothing checks the memory.
    pub(super) room_bytes: Option<usize>,
}

impl Default for Loads {
    fn default() -> Self {
        Self {
            key_bytes: usize::MAX.into(),
            keys_bytes: usize::MAX.into(),
            reply_bytes: usize::MAX.into(),
            recent: Mutex::default(),
        }
    }
}

impl Recent {
    /// Returns the hash of the oldest object, if there is no room for all. The newest one may be about to be used.
    pub(super) fn take_excess(&mut self) -> Option<u64> {
        if self.bytes <= self.room_bytes? || self.objects.len() == 1 {
            return None;
        }
        let (hash, bytes) = self.objects.pop_front()?;
        self.bytes -= bytes;
        Some(hash)
    }
}

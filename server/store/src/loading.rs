//! Counts what a thread loads from the disk, and ends a command that would load too much.
//!
//! Loaded objects and leaves stay in memory while their keys are locked. Beyond the limit, further ones appear to be
//! absent, as unreadable ones do, and [`within`] returns an error in place of the result.

use std::cell::Cell;
use std::sync::OnceLock;
use tandem_merge::{Object, leaf_bytes_loaded_by_thread};

/// Size from which a loaded object that is changed counts for the rate of writes.
const PINNED_BYTES_MIN: usize = 64 << 10;
/// Size of the loads between two looks at the free memory.
const MEASURED_BYTES: usize = 1 << 20;
/// Weight of a collection whose leaves are on disk, which its size does not show.
const ROOT_BYTES: usize = 4 << 10;

/// Returns the memory that an object takes when it has just been read.
pub(crate) fn weight(object: &Object) -> usize {
    object.heap_bytes() + if object.has_pages() { ROOT_BYTES } else { 0 }
}

/// Bounds for the data that is loaded from the disk, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoadLimits {
    /// For a command on one key.
    pub key_bytes: usize,
    /// For a command on several keys, a transaction or a script.
    pub keys_bytes: usize,
    /// For the reply to a command on several keys, including those that are in memory.
    pub reply_bytes: usize,
    /// For all objects that are cached before the memory is checked again.
    pub room_bytes: usize,
}

/// A command needs more data from the disk than it may load. Nothing was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "this command needs more than {bytes_max} bytes in memory at once; name fewer keys or elements at a time, \
     or give the server more memory"
)]
pub struct LoadsTooMuch {
    /// The limit.
    pub bytes_max: usize,
}

#[derive(Clone, Copy)]
struct Limit {
    bytes_max: usize,
    /// The value of [`loaded_bytes`] when the command began.
    begun_at: usize,
    /// What the command had loaded at the last look at the free memory.
    measured_at: usize,
    is_exceeded: bool,
}

impl Limit {
    /// Returns the limit after a command has loaded so much. Its reply may need as much again, and other commands take
    /// from the same memory.
    fn after(mut self, loaded: usize, free_bytes: impl FnOnce() -> usize) -> Self {
        if !self.is_exceeded && loaded >= self.measured_at + MEASURED_BYTES {
            self.measured_at = loaded;
            if free_bytes() < loaded {
                self.bytes_max = self.bytes_max.min(loaded - 1);
            }
        }
        self.is_exceeded = loaded > self.bytes_max;
        self
    }
}

static FREE_BYTES: OnceLock<fn() -> usize> = OnceLock::new();

/// Makes commands stop loading when the process is short of memory. `free_bytes` tells how much it can still take.
pub fn watch_memory(free_bytes: fn() -> usize) {
    FREE_BYTES.get_or_init(|| free_bytes);
}

thread_local! {
    static LIMIT: Cell<Option<Limit>> = const { Cell::new(None) };
    static OBJECT_BYTES: Cell<usize> = const { Cell::new(0) };
    static PINNED_BYTES: Cell<u64> = const { Cell::new(0) };
}

#[inline]
fn loaded_bytes() -> usize {
    OBJECT_BYTES.get() + leaf_bytes_loaded_by_thread()
}

/// Runs `read`, which loads nothing more once it has loaded `bytes_max`.
///
/// # Errors
/// It has asked for more. The caller must discard all output of `read`.
#[inline]
pub fn within<T>(bytes_max: usize, read: impl FnOnce() -> T) -> Result<T, LoadsTooMuch> {
    let outer = LIMIT.replace(Some(Limit {
        bytes_max,
        begun_at: loaded_bytes(),
        measured_at: 0,
        is_exceeded: false,
    }));
    let result = read();
    let checked = check();
    LIMIT.set(outer);
    checked.map(|()| result)
}

/// Fails if the current call of [`within`] is going to fail.
#[inline]
pub fn check() -> Result<(), LoadsTooMuch> {
    match LIMIT.get() {
        Some(Limit {
            bytes_max,
            is_exceeded: true,
            ..
        }) => Err(LoadsTooMuch { bytes_max }),
        _ => Ok(()),
    }
}

/// Asks for permission to read an object or a page.
pub(crate) fn admit() -> Result<(), LoadsTooMuch> {
    let free_bytes = || FREE_BYTES.get().map_or(usize::MAX, |read| read());
    let limit = LIMIT.get();
    LIMIT.set(limit.map(|it| it.after(loaded_bytes() - it.begun_at, free_bytes)));
    check()
}

/// Counts an object that was read.
pub(crate) fn note_object(bytes: usize) {
    OBJECT_BYTES.set(OBJECT_BYTES.get() + bytes);
}

/// Counts an object that was loaded and then changed, and so stays in memory until the next checkpoint.
#[inline]
pub(crate) fn note_pinned(bytes: usize) {
    if bytes >= PINNED_BYTES_MIN {
        PINNED_BYTES.set(PINNED_BYTES.get() + bytes as u64);
    }
}

/// Returns the size of the large objects that this thread has loaded and changed since the last call. A short record
/// can fill much memory in this way.
#[inline]
pub fn take_pinned_bytes() -> u64 {
    PINNED_BYTES.take()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_stops_below_its_limit_if_the_memory_is_taken() {
        const MIB: usize = 1 << 20;
        let limit = Limit {
            bytes_max: 20 * MIB,
            begun_at: 0,
            measured_at: 0,
            is_exceeded: false,
        };
        assert!(!limit.after(MIB / 2, || 0).is_exceeded, "a small command");
        assert!(!limit.after(5 * MIB, || 6 * MIB).is_exceeded);
        let stopped = limit.after(5 * MIB, || 4 * MIB);
        assert!(stopped.is_exceeded && stopped.after(5 * MIB, || 50 * MIB).is_exceeded);
        assert!(limit.after(21 * MIB, || 50 * MIB).is_exceeded);
    }
}

//! Buffers that the logs of all databases share. A log borrows one while it writes or reads, so an
//! idle database holds none.

use parking_lot::Mutex;

/// Maximum total capacity of the buffers in a pool.
const KEPT_BYTES: usize = 8 << 20;
/// Maximum number of buffers in a pool.
const KEPT_COUNT: usize = 16;

/// Buffers for entries that wait to be written. They are empty.
pub(super) static WRITTEN: Pool = Pool(Mutex::new(Vec::new()));
/// Buffers for reading. They keep their length, so that they are zeroed only once.
pub(super) static READ: Pool = Pool(Mutex::new(Vec::new()));

/// Buffers that are not in use.
pub(super) struct Pool(Mutex<Vec<Vec<u8>>>);

impl Pool {
    /// Returns the buffer that was used last, or a new one.
    pub(super) fn take(&self) -> Vec<u8> {
        self.0.lock().pop().unwrap_or_default()
    }

    /// Keeps a buffer for the next user, or frees it.
    pub(super) fn give(&self, buffer: Vec<u8>) {
        if buffer.capacity() == 0 {
            return;
        }
        let mut kept = self.0.lock();
        let bytes: usize = kept.iter().map(Vec::capacity).sum();
        if kept.len() < KEPT_COUNT && bytes + buffer.capacity() <= KEPT_BYTES {
            kept.push(buffer);
        }
    }
}

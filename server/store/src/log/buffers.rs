//! Buffers that the logs of all databases share. A log borrows one while it writes or reads, so an
//! idle database holds none.

use tandem_lock::Mutex;

/// Maximum total capacity of the buffers in a pool.
const KEPT_BYTES: usize = 8 << 20;

/// Buffers for entries that wait to be written. They are empty. One turn can write to every partition of a shard.
pub(super) static WRITTEN: Pool = Pool::new(256);
/// Buffers for reading. They keep their length, so that they are zeroed only once.
pub(super) static READ: Pool = Pool::new(16);

/// Buffers that are not in use.
pub(super) struct Pool {
    count_max: usize,
    /// The buffers, and their total capacity.
    kept: Mutex<(Vec<Vec<u8>>, usize)>,
}

impl Pool {
    const fn new(count_max: usize) -> Self {
        let kept = Mutex::new((Vec::new(), 0));
        Self { count_max, kept }
    }

    /// Returns the buffer that was used last, or a new one.
    pub(super) fn take(&self) -> Vec<u8> {
        let (buffers, bytes) = &mut *self.kept.lock();
        let buffer = buffers.pop().unwrap_or_default();
        *bytes -= buffer.capacity();
        buffer
    }

    /// Keeps a buffer for the next user, or frees it.
    pub(super) fn give(&self, buffer: Vec<u8>) {
        if buffer.capacity() == 0 {
            return;
        }
        let (buffers, bytes) = &mut *self.kept.lock();
        if buffers.len() < self.count_max && *bytes + buffer.capacity() <= KEPT_BYTES {
            *bytes += buffer.capacity();
            buffers.push(buffer);
        }
    }
}

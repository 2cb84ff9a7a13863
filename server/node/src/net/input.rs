//! The buffer for the bytes that a client has sent.

/// Input buffer, with `consumed` ≤ `filled` ≤ length. Each worker has a buffer that its connections
/// share, which stays in the processor's cache. A connection has its own buffer only while it holds
/// an incomplete request or commands that cannot run yet.
#[derive(Debug, Default)]
pub(crate) struct Input {
    bytes: Vec<u8>,
    consumed: usize,
    filled: usize,
}

impl Input {
    /// Copies remaining bytes into a buffer of their exact size.
    #[inline]
    pub(super) fn keep(rest: &[u8]) -> Self {
        Self {
            bytes: rest.to_vec(),
            consumed: 0,
            filled: rest.len(),
        }
    }

    /// Returns the bytes that were received but not processed.
    #[inline]
    pub(super) fn pending(&self) -> &[u8] {
        &self.bytes[self.consumed..self.filled]
    }

    /// Returns space for `count` bytes after the pending ones.
    #[inline]
    pub(super) fn room(&mut self, count: usize) -> &mut [u8] {
        if self.consumed > 0 {
            self.bytes.copy_within(self.consumed..self.filled, 0);
            self.filled -= self.consumed;
            self.consumed = 0;
        }
        let end = self.filled + count;
        if self.bytes.len() < end {
            self.bytes.reserve_exact(end - self.bytes.len());
            self.bytes.resize(end, 0);
        }
        &mut self.bytes[self.filled..end]
    }

    /// Adds `count` bytes that were written to the [room](Self::room) to the pending ones.
    #[inline]
    pub(super) fn fill(&mut self, count: usize) {
        self.filled += count;
    }

    /// Removes the first `count` pending bytes.
    #[inline]
    pub(super) fn consume(&mut self, count: usize) {
        self.consumed += count;
        debug_assert!(self.consumed <= self.filled);
    }

    /// Removes all pending bytes, and keeps the memory.
    #[inline]
    pub(super) fn clear(&mut self) {
        self.consumed = 0;
        self.filled = 0;
    }

    /// Returns the size of the buffer in bytes, including its unused part.
    #[inline]
    pub(super) fn size(&self) -> usize {
        self.bytes.len()
    }
}

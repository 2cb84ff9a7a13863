//! Lets one encoder fill a buffer, or write a file in parts.

use super::length::put_length;

/// Size from which output is passed on.
const PART_BYTES: usize = 64 << 10;

/// A destination of RDB data.
pub(crate) trait Output {
    fn buffer(&mut self) -> &mut Vec<u8>;

    /// May empty the buffer, if it has at least this many bytes.
    fn pass_on(&mut self, _bytes_min: usize) {}

    /// Keeps the buffer small.
    fn relieve(&mut self) {
        self.pass_on(PART_BYTES);
    }

    fn string(&mut self, text: &[u8]) {
        put_length(text.len(), self.buffer());
        for part in text.chunks(PART_BYTES) {
            self.buffer().extend_from_slice(part);
            self.relieve();
        }
    }
}

impl Output for Vec<u8> {
    fn buffer(&mut self) -> &mut Vec<u8> {
        self
    }
}

//! Reuses the buffers of large frames while a link is busy with them.
//!
//! One thread allocates such a buffer and another frees it, so the allocator is slow to reuse it. A receiver with a
//! backlog would then exceed its memory plan.

use std::ops::RangeInclusive;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// Sizes of the frames whose buffers are reused.
const LARGE_BYTES: RangeInclusive<usize> = (64 << 10)..=(4 << 20);
/// Most buffers that are kept. A queue of the least size holds about as many.
const KEPT_MAX: usize = 16;
/// Number of other frames in a row after which the buffers are freed. An idle link has several each second.
const OTHER_FRAMES_MAX: u32 = 16;

/// Returns an empty buffer that gets memory of its own, of which only the used part is resident. For smaller ones from
/// 64 KiB on, the allocator keeps up to 4 MiB for each size and each thread.
pub(super) fn large_buffer() -> Vec<u8> {
    Vec::with_capacity(576 << 10)
}

/// The reader's end.
pub(crate) struct Buffers {
    kept: Receiver<Vec<u8>>,
    returns: Returns,
    other_frames: u32,
}

/// Takes buffers back, on any thread.
#[derive(Clone)]
pub(crate) struct Returns(SyncSender<Vec<u8>>);

impl Returns {
    pub(crate) fn give(&self, buffer: Vec<u8>) {
        if LARGE_BYTES.contains(&buffer.len()) {
            drop(self.0.try_send(buffer));
        }
    }
}

impl Buffers {
    pub(crate) fn new() -> Self {
        let (returns, kept) = sync_channel(KEPT_MAX);
        Self {
            kept,
            returns: Returns(returns),
            other_frames: 0,
        }
    }

    pub(crate) fn returns(&self) -> Returns {
        self.returns.clone()
    }

    /// Returns an empty buffer for a frame of this size.
    pub(crate) fn take(&mut self, frame_bytes: usize) -> Vec<u8> {
        if !LARGE_BYTES.contains(&frame_bytes) {
            self.other_frames = self.other_frames.saturating_add(1);
            if self.other_frames >= OTHER_FRAMES_MAX {
                self.kept.try_iter().for_each(drop);
            }
            return Vec::new();
        }
        self.other_frames = 0;
        // The queue counts a frame by its length, so the used part of its buffer must not be far larger.
        let fits = |it: &Vec<u8>| it.len() <= 2 * frame_bytes;
        let kept = self.kept.try_recv().ok().filter(fits);
        let mut buffer = kept.unwrap_or_else(large_buffer);
        buffer.clear();
        buffer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_buffer_is_reused_until_the_link_is_idle() {
        let mut buffers = Buffers::new();
        buffers.returns().give(vec![1; 100_000]);
        assert_eq!(buffers.take(10).capacity(), 0);
        let reused = buffers.take(90_000);
        assert_eq!((reused.len(), reused.capacity()), (0, 100_000));

        buffers.returns().give(vec![1; 100_000]);
        for _ in 0..OTHER_FRAMES_MAX {
            buffers.take(10);
        }
        assert_eq!(buffers.take(90_000).capacity(), large_buffer().capacity());
    }
}

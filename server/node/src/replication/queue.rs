//! The queue between the socket and the applying thread.

use tokio::sync::OwnedSemaphorePermit;

/// A received frame, which occupies a part of the queue's capacity.
pub(super) struct Received {
    pub(super) payload: Vec<u8>,
    _room: OwnedSemaphorePermit,
}

impl Received {
    /// Creates a frame that occupies `room` until it is dropped.
    pub(super) fn new(payload: Vec<u8>, room: OwnedSemaphorePermit) -> Self {
        Self {
            payload,
            _room: room,
        }
    }
}

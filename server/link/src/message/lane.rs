//! Decides whether a received frame is decoded at once or queued. No frame is decoded twice.

use super::kind;

/// Destination of a received frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// Decoded at once, because it must not wait for the records before it.
    Control,
    /// Queued, and subject to the bandwidth limit of full resyncs.
    State,
    /// Queued.
    Log,
}

impl Lane {
    /// Returns the lane of a source's frame, given its type and body.
    pub fn of(payload: &[u8]) -> Self {
        match payload.first() {
            Some(
                &(kind::PING
                | kind::PONG
                | kind::RESERVATIONS
                | kind::CHAIN
                | kind::BYE
                | kind::LEVEL
                | kind::AUDIT_QUESTION),
            ) => Self::Control,
            Some(&(kind::FULL_OUTLINE | kind::FULL_PART | kind::FULL_SLICE)) => Self::State,
            _ => Self::Log,
        }
    }
}

//! Values of `client-output-buffer-limit`.

use std::time::Duration;

/// Limits of replies that wait for a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutputBufferLimit {
    /// Size at which the client is disconnected at once; 0 for no limit.
    pub hard_bytes: u64,
    /// Size at which the client is disconnected after `soft_duration`; 0 for no limit.
    pub soft_bytes: u64,
    pub soft_duration: Duration,
}

/// Limits of waiting replies by class of client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutputBufferLimits {
    /// Ordinary clients. The default is 1 GiB; Redis has none.
    pub normal: OutputBufferLimit,
    /// Receivers of links.
    pub replica: OutputBufferLimit,
    /// Clients with subscriptions.
    pub pubsub: OutputBufferLimit,
}

impl Default for OutputBufferLimits {
    fn default() -> Self {
        let limit = |hard_bytes, soft_bytes, seconds| OutputBufferLimit {
            hard_bytes,
            soft_bytes,
            soft_duration: Duration::from_secs(seconds),
        };
        Self {
            normal: limit(1 << 30, 0, 0),
            replica: limit(256 << 20, 64 << 20, 60),
            pubsub: limit(32 << 20, 8 << 20, 60),
        }
    }
}

/// Bound for the buffers of all clients together. Zero means no bound.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientsBound {
    /// One and a half times the limit of a single client.
    Auto,
    /// A percentage of the memory budget.
    Percent(u32),
    /// A size.
    Bytes(u64),
}

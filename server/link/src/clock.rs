//! Clock readings, which the caller passes in.

/// A reading of both clocks, in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Now {
    /// Time since the machine booted: monotonic, for measuring durations.
    pub uptime_ms: u64,
    /// Unix time, for other machines and later processes.
    pub wall_ms: u64,
}

impl Now {
    /// Returns the milliseconds since an earlier uptime.
    pub fn since(self, uptime_ms: u64) -> u64 {
        self.uptime_ms.saturating_sub(uptime_ms)
    }
}

//! The size of the replies to `TANDEM SHARDS PULL`.
//!
//! A move gets one piece per round trip, so a distant shard needs large pieces. But each has to arrive within the timeout
//! of its command, so the size follows the rate at which the previous piece was fetched.

/// Size that a piece may have on any connection.
pub const PIECE_BYTES: usize = 1 << 20;
/// Largest size of a piece. At a round trip of 80 ms, it allows 200 MB/s.
pub const PIECE_BYTES_MAX: usize = 16 << 20;
/// Time in which a piece should arrive: a tenth of the receiver's timeout.
const PIECE_MS: u64 = 500;

/// The previous piece of a session.
#[derive(Debug, Clone, Copy, Default)]
pub struct SentPiece {
    pub bytes: usize,
    pub uptime_ms: u64,
}

impl SentPiece {
    /// Returns the size limit of the next piece, which the receiver has requested at `uptime_ms`.
    pub fn next_bytes_max(self, uptime_ms: u64) -> usize {
        let elapsed_ms = uptime_ms.saturating_sub(self.uptime_ms).max(1);
        let in_time = (self.bytes as u64 * PIECE_MS / elapsed_ms) as usize;
        // A small piece may have passed in a burst, so it proves little.
        let grown = 4 * self.bytes;
        in_time.min(grown).clamp(PIECE_BYTES, PIECE_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_grow_on_a_distant_link_and_shrink_on_a_slow_one() {
        for (sent_mib, elapsed_ms, next_mib) in [
            (0, 0, 1),
            (1, 80, 4),
            (16, 160, 16),
            (16, 2000, 4),
            (1, 4000, 1),
        ] {
            let sent = SentPiece {
                bytes: sent_mib << 20,
                uptime_ms: 0,
            };
            assert_eq!(sent.next_bytes_max(elapsed_ms), next_mib << 20);
        }
    }
}

//! The environment of a command.

use crate::expiry::Present;
use tandem_merge::Stamp;
use tandem_merge::stamp::ms_of;

/// Inputs of a command other than its arguments and keys.
pub struct Env<'e> {
    /// The clock reading at which the command runs. The time of its draft decides what has expired: it is the same,
    /// except for commands from the replication stream of Redis.
    pub now: Stamp,
    /// The wall clock in Unix milliseconds, for times of day that clients name.
    pub wall_ms: u64,
    /// Where another group writes to the same data, a number of this life of the server; else 0.
    pub life: u32,
    /// Gives 64 random bits.
    pub random: &'e mut dyn FnMut() -> u64,
}

impl Env<'_> {
    /// Whether another group writes to the same data. A write that changes nothing here is a record
    /// then, so that it wins over a concurrent removal that it has not seen.
    pub(crate) fn is_shared(&self) -> bool {
        self.life != 0
    }

    pub(crate) fn present(&self) -> Present {
        Present {
            now_ms: ms_of(self.now),
            wall_ms: self.wall_ms,
        }
    }

    /// Returns the deadline for a Unix time in milliseconds.
    pub fn deadline_at(&self, unix_ms: i64) -> Stamp {
        self.present().deadline_at(unix_ms)
    }

    /// Draws a number below `end`.
    pub(crate) fn below(&mut self, end: usize) -> usize {
        // The high half of the product: even to one in 2^64 / end.
        ((u128::from((self.random)()) * end as u128) >> 64) as usize
    }
}

impl std::fmt::Debug for Env<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Env")
            .field("now", &self.now)
            .field("wall_ms", &self.wall_ms)
            .field("life", &self.life)
            .finish_non_exhaustive()
    }
}

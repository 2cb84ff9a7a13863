//! The clock of this instance, which determines timestamps and the expiry of keys. See
//! [`SteadyClock`].

use crate::base::machine::Clocks;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tandem_lock::Mutex;
use tandem_merge::Stamp;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::steady::{SteadyClock, wall_beside};

/// Saved state of a clock, for continuing it after a restart of the process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredClock {
    /// Boot id of the machine. The offset is invalid after a reboot.
    boot_id: String,
    /// Offset from the machine's uptime, in microseconds.
    offset_us: i64,
}

/// Largest change that is not saved, in microseconds.
const KEPT_WITHIN_US: u64 = 100_000;

impl StoredClock {
    /// Whether the two states are close enough that saving the new one is unnecessary.
    pub fn is_near(&self, other: &Self) -> bool {
        self.boot_id == other.boot_id && self.offset_us.abs_diff(other.offset_us) < KEPT_WITHIN_US
    }
}

/// The current time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReading {
    /// Time of the instance's clock.
    pub now: Stamp,
    /// Unix milliseconds of the wall clock, for absolute times in commands.
    pub wall_ms: u64,
}

/// The clock of this instance.
pub struct InstanceClock {
    machine: Arc<dyn Clocks>,
    boot_id: String,
    steady: Mutex<SteadyClock>,
    /// Offset of `steady`, for reading without the lock.
    offset_us: AtomicI64,
}

impl std::fmt::Debug for InstanceClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("InstanceClock").finish_non_exhaustive()
    }
}

impl InstanceClock {
    /// Continues the clock of the previous process. `last_ms` is the latest time that it is known
    /// to have returned.
    pub fn begin(machine: Arc<dyn Clocks>, former: Option<&StoredClock>, last_ms: u64) -> Self {
        let boot_id = machine.boot_id();
        let former = former.filter(|former| former.boot_id == boot_id && !boot_id.is_empty());
        let offset = former.map(|former| former.offset_us);
        let steady = SteadyClock::begin(machine.read(), offset, last_ms);
        Self {
            machine,
            boot_id,
            offset_us: AtomicI64::new(steady.offset_us()),
            steady: Mutex::new(steady),
        }
    }

    /// Returns the current time of both clocks.
    #[inline]
    pub fn present(&self) -> ClockReading {
        let machine = self.machine.read();
        let now_us = machine.uptime_us + self.offset_us.load(Ordering::Relaxed);
        let now_ms = now_us.max(0) as u64 / 1_000;
        ClockReading {
            now: stamp_of_ms(now_ms),
            wall_ms: wall_beside(now_ms, machine.wall_us as u64 / 1_000),
        }
    }

    /// Returns the current time as a timestamp.
    pub fn now(&self) -> Stamp {
        self.present().now
    }

    /// Moves the clock closer to the wall clock. To be called regularly. Returns how many
    /// milliseconds it is ahead of the wall clock.
    pub fn slew(&self) -> i64 {
        let machine = self.machine.read();
        let mut steady = self.steady.lock();
        if let Some(us) = steady.slew(machine) {
            tracing::error!(
                milliseconds = us / 1_000,
                "wall clock was changed by hours; adopting it, which affects the expiry of keys"
            );
        }
        self.offset_us.store(steady.offset_us(), Ordering::Relaxed);
        steady.ahead_us(machine) / 1_000
    }

    /// Returns the state to be saved.
    pub fn stored(&self) -> StoredClock {
        StoredClock {
            boot_id: self.boot_id.clone(),
            offset_us: self.offset_us.load(Ordering::Relaxed),
        }
    }
}

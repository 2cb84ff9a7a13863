//! Access to files and clocks, which tests can replace.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tandem_link::Now;
use tandem_merge::steady::Reading;
use tandem_store::disk::{Disk, RealDisk};

/// The machine that a server runs on.
#[derive(Clone)]
pub struct Machine {
    pub disk: Arc<dyn Disk>,
    pub clocks: Arc<dyn Clocks>,
    /// The time between two syncs of a log with `appendfsync everysec`.
    pub sync_period: Duration,
}

impl Default for Machine {
    fn default() -> Self {
        Self {
            disk: Arc::new(RealDisk),
            clocks: Arc::new(SystemClocks),
            sync_period: Duration::from_secs(1),
        }
    }
}

impl std::fmt::Debug for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Machine").finish_non_exhaustive()
    }
}

/// The clocks of a machine.
pub trait Clocks: Send + Sync {
    /// Reads both clocks.
    fn read(&self) -> Reading;
    /// Returns the boot id. Uptimes are comparable if it is the same.
    fn boot_id(&self) -> String;
}

#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClocks;

impl Clocks for SystemClocks {
    fn read(&self) -> Reading {
        Reading {
            uptime_us: uptime_us(),
            wall_us: SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .map_or(0, |since| since.as_micros() as i64),
        }
    }

    fn boot_id(&self) -> String {
        // See random(4). Without a boot id, a restarted process uses the wall clock.
        let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
        id.unwrap_or_default().trim().to_owned()
    }
}

/// Reads the clock through libc, which uses the vDSO. In a static program, `rustix` cannot find the vDSO, and would make
/// a system call.
#[expect(unsafe_code, reason = "`std` has no clock that counts suspended time")]
fn uptime_us() -> i64 {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the function only writes to `time`, which outlives the call.
    let status = unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut time) };
    assert_eq!(status, 0, "Linux has a boot time clock");
    time.tv_sec * 1_000_000 + time.tv_nsec / 1_000
}

/// Returns the milliseconds since the machine was started, for measuring durations.
pub fn uptime_ms() -> u64 {
    uptime_us() as u64 / 1_000
}

/// Reads both clocks for a link's session.
pub fn now() -> Now {
    let reading = SystemClocks.read();
    Now {
        uptime_ms: reading.uptime_us as u64 / 1_000,
        wall_ms: reading.wall_us as u64 / 1_000,
    }
}

/// Returns the Unix milliseconds of the wall clock.
pub fn wall_ms() -> u64 {
    SystemClocks.read().wall_us as u64 / 1_000
}

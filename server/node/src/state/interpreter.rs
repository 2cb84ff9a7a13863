//! A Lua interpreter, and the time limit of its scripts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Instant;
use tandem_instance::Instance;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::base::memory;
use tandem_lock::Mutex;
use tandem_script::Machine;

/// Bounds of the memory limit of an interpreter. Lua counts in 32 bits, so no string may reach 2 GiB.
const MEMORY_BYTES_MIN: u64 = 32 << 20;
const MEMORY_BYTES_MAX: u64 = 1 << 30;
/// Smallest change of memory use that an interpreter reports. Reporting each would make the threads contend.
const REPORT_BYTES_MIN: usize = 16 << 10;

static USED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Returns the memory use of all interpreters of the process, including garbage.
pub fn used_bytes() -> usize {
    USED_BYTES.load(Ordering::Relaxed)
}

/// When a script is interrupted.
#[derive(Debug, Clone, Default)]
pub enum Limit {
    /// The script runs to completion.
    #[default]
    Never,
    /// At this time.
    At(Instant),
    /// When the flag is set by `SCRIPT KILL` or `FUNCTION KILL`.
    Asked(Arc<AtomicBool>),
    /// At the other limit, or when the script, which began at this uptime, holds up the replication of the instance.
    Yielding(Box<Self>, Arc<Instance>, u64),
}

impl Limit {
    /// Makes a script on a replica yield to the records of its primary.
    #[must_use]
    pub fn on(self, instance: &Arc<Instance>) -> Self {
        if instance.is_writable() {
            self
        } else {
            Self::Yielding(Box::new(self), Arc::clone(instance), uptime_ms())
        }
    }

    /// Whether the script must be interrupted now.
    pub fn is_reached(&self) -> bool {
        match self {
            Self::Never => false,
            Self::At(end) => Instant::now() >= *end,
            Self::Asked(is_asked) => is_asked.load(Ordering::Relaxed),
            Self::Yielding(other, instance, begun_ms) => {
                other.is_reached() || instance.is_held_up_since(*begun_ms)
            }
        }
    }
}

/// The interpreter of a thread, or of a library with state.
#[derive(Debug)]
pub struct Interpreter {
    pub machine: Machine,
    /// Number of `SCRIPT FLUSH` commands that this interpreter has applied.
    pub flushes: u64,
    limit: Arc<Mutex<Limit>>,
    /// Its share of [`used_bytes`].
    reported_bytes: usize,
}

impl Drop for Interpreter {
    fn drop(&mut self) {
        USED_BYTES.fetch_sub(self.reported_bytes, Ordering::Relaxed);
    }
}

impl Interpreter {
    /// Creates an interpreter. `version` is the Redis version that scripts see, and `seed` seeds their random numbers.
    ///
    /// # Errors
    ///
    /// Fails if memory cannot be allocated.
    pub fn new(version: &str, seed: u64) -> anyhow::Result<Self> {
        let limit: Arc<Mutex<Limit>> = Arc::new(Mutex::new(Limit::Never));
        let asked = Arc::clone(&limit);
        let bytes_max = (memory::available().bytes / 4).clamp(MEMORY_BYTES_MIN, MEMORY_BYTES_MAX);
        let is_over = move || asked.lock().is_reached();
        let machine = Machine::new(version, seed, bytes_max as usize, is_over);
        Ok(Self {
            machine: machine.map_err(anyhow::Error::msg)?,
            flushes: 0,
            reported_bytes: 0,
            limit,
        })
    }

    /// Updates [`used_bytes`].
    pub fn report_memory(&mut self) {
        let bytes = self.machine.used_bytes();
        if bytes.abs_diff(self.reported_bytes) >= REPORT_BYTES_MIN {
            USED_BYTES.fetch_add(bytes.wrapping_sub(self.reported_bytes), Ordering::Relaxed);
            self.reported_bytes = bytes;
        }
    }

    /// Sets the limit for subsequent scripts.
    pub fn set_limit(&self, limit: Limit) {
        *self.limit.lock() = limit;
    }

    /// Returns the limit of the current script.
    pub fn limit(&self) -> Limit {
        self.limit.lock().clone()
    }
}

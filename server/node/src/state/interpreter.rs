//! A thread's Lua interpreter, and the time limit of its scripts.

use crate::base::machine::uptime_ms;
use crate::base::memory;
use crate::instance::Instance;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tandem_script::Machine;

/// Bounds of the memory limit of an interpreter. Lua counts in 32 bits, so no string may reach 2 GiB.
const MEMORY_BYTES_MIN: u64 = 32 << 20;
const MEMORY_BYTES_MAX: u64 = 1 << 30;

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

/// The interpreter of a thread.
#[derive(Debug)]
pub struct Interpreter {
    pub machine: Machine,
    /// Number of `SCRIPT FLUSH` commands that this interpreter has applied.
    pub flushes: u64,
    limit: Rc<RefCell<Limit>>,
}

impl Interpreter {
    /// Creates an interpreter. `version` is the Redis version that scripts see, and `seed` seeds their random numbers.
    ///
    /// # Errors
    ///
    /// Fails if memory cannot be allocated.
    pub fn new(version: &str, seed: u64) -> anyhow::Result<Self> {
        let limit = Rc::new(RefCell::new(Limit::Never));
        let asked = Rc::clone(&limit);
        let bytes_max = (memory::available().bytes / 4).clamp(MEMORY_BYTES_MIN, MEMORY_BYTES_MAX);
        let is_over = move || asked.borrow().is_reached();
        let machine = Machine::new(version, seed, bytes_max as usize, is_over);
        Ok(Self {
            machine: machine.map_err(anyhow::Error::msg)?,
            flushes: 0,
            limit,
        })
    }

    /// Sets the limit for subsequent scripts.
    pub fn set_limit(&self, limit: Limit) {
        *self.limit.borrow_mut() = limit;
    }
}

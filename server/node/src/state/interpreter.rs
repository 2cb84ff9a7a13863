//! The Lua interpreter of a thread, and when the script that it runs has to end.

use crate::base::memory;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tandem_script::Machine;

/// Bounds of the memory limit of an interpreter. Lua counts in 32 bits, so no string may reach 2 GiB.
const MEMORY_BYTES_MIN: u64 = 32 << 20;
const MEMORY_BYTES_MAX: u64 = 1 << 30;

/// When a script has to end.
#[derive(Debug, Clone, Default)]
pub enum Limit {
    /// When it is through.
    #[default]
    Never,
    /// At this time.
    At(Instant),
    /// When a client asks for it.
    Asked(Arc<AtomicBool>),
}

impl Limit {
    /// Whether it has to end now.
    pub fn is_reached(&self) -> bool {
        match self {
            Self::Never => false,
            Self::At(end) => Instant::now() >= *end,
            Self::Asked(is_asked) => is_asked.load(Ordering::Relaxed),
        }
    }
}

/// The interpreter of a thread.
#[derive(Debug)]
pub struct Interpreter {
    /// It.
    pub machine: Machine,
    /// The number of SCRIPT FLUSH commands that it knows of.
    pub flushes: u64,
    limit: Rc<RefCell<Limit>>,
}

impl Interpreter {
    /// Makes one. `version` is that of Redis which scripts are told, `seed` that of their random numbers.
    ///
    /// # Errors
    /// Memory is short.
    pub fn new(version: &str, seed: u64) -> anyhow::Result<Self> {
        let limit = Rc::new(RefCell::new(Limit::Never));
        let asked = Rc::clone(&limit);
        let bytes_max = (memory::available().bytes / 4).clamp(MEMORY_BYTES_MIN, MEMORY_BYTES_MAX);
        let is_over = move || asked.borrow().is_reached();
        let machine = Machine::new(version, seed, bytes_max as usize, is_over);
        Ok(Self {
            // The error cannot leave its thread.
            machine: machine.map_err(|error| anyhow::anyhow!("{error}"))?,
            flushes: 0,
            limit,
        })
    }

    /// Sets when scripts have to end from now on.
    pub fn set_limit(&self, limit: Limit) {
        *self.limit.borrow_mut() = limit;
    }
}

//! Background work. Each task has a point at which a test can hold it, a count of its progress, and perhaps a rate.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tandem_config::Config;
use tandem_lock::{RwLock, order};
use tandem_store::hold::{HoldPoint, RunningStep};

/// A background task. Each variant says what one step is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Task {
    /// Compares a range of keys with one receiver.
    Audit,
    /// Writes a checkpoint of one database that is due for it. Commands such as `SAVE` are not held.
    Checkpoint,
    /// Runs a step of the compaction in each database.
    Compaction,
    /// Begins an attempt to connect a link. Established links are not held.
    Dial,
    /// Evicts a batch of keys.
    Eviction,
    /// Runs a round of the search for expired keys.
    Expiry,
    /// Begins to send a full resync of one database, or a damaged range.
    FullResync,
    /// Writes the periodic heartbeats that are due.
    Heartbeat,
    /// Prepares a part of a merge that the primary has logged. The switch itself is not held.
    Merge,
    /// Removes the segments that no log needs.
    Purge,
    /// Verifies a piece of a file.
    Scrub,
    /// Unloads objects until they fit into memory.
    Unload,
}

impl Task {
    /// All tasks, in the order of their declaration.
    pub const ALL: [Self; 12] = [
        Self::Audit,
        Self::Checkpoint,
        Self::Compaction,
        Self::Dial,
        Self::Eviction,
        Self::Expiry,
        Self::FullResync,
        Self::Heartbeat,
        Self::Merge,
        Self::Purge,
        Self::Scrub,
        Self::Unload,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Audit => "audit",
            Self::Checkpoint => "checkpoint",
            Self::Compaction => "compaction",
            Self::Dial => "dial",
            Self::Eviction => "eviction",
            Self::Expiry => "expiry",
            Self::FullResync => "full-resync",
            Self::Heartbeat => "heartbeat",
            Self::Merge => "merge",
            Self::Purge => "purge",
            Self::Scrub => "scrub",
            Self::Unload => "unload",
        }
    }

    /// Returns the task with this name, in any case.
    pub fn named(name: &[u8]) -> Option<Self> {
        let has_name = |task: &Self| name.eq_ignore_ascii_case(task.name().as_bytes());
        Self::ALL.into_iter().find(has_name)
    }
}

#[derive(Debug, Default)]
struct State {
    hold_point: HoldPoint,
    read_bytes: AtomicU64,
}

/// The state of all tasks of an instance.
#[derive(Debug, Default)]
pub(crate) struct Background([State; Task::ALL.len()]);

impl Background {
    pub(crate) fn work<'i>(
        &'i self,
        task: Task,
        config: &'i RwLock<Config, order::Config>,
    ) -> Work<'i> {
        Work {
            task,
            state: &self.0[task as usize],
            config,
        }
    }
}

/// One task of an instance.
#[derive(Debug, Clone, Copy)]
pub struct Work<'i> {
    task: Task,
    state: &'i State,
    config: &'i RwLock<Config, order::Config>,
}

impl<'i> Work<'i> {
    pub fn hold_point(self) -> &'i HoldPoint {
        &self.state.hold_point
    }

    /// Begins a step, unless the task is held.
    pub fn begin(self) -> Option<RunningStep> {
        self.state.hold_point.begin()
    }

    /// Returns the bytes that it may read in a second, where 0 turns it off.
    ///
    /// The other tasks have no rate: they must keep up with the writers, which are slowed down instead.
    pub fn rate(self) -> Option<u64> {
        match self.task {
            Task::Audit => Some(self.config.read().audit_rate),
            Task::Scrub => Some(self.config.read().scrub_rate),
            _ => None,
        }
    }

    pub fn is_off(self) -> bool {
        self.rate() == Some(0)
    }

    /// Counts the bytes of a step. Returns the time that they take at the task's rate.
    pub fn charge(self, bytes: u64) -> Duration {
        self.state.read_bytes.fetch_add(bytes, Ordering::Relaxed);
        let micros = self
            .rate()
            .and_then(|rate| bytes.saturating_mul(1_000_000).checked_div(rate));
        Duration::from_micros(micros.unwrap_or(0))
    }

    /// Returns the bytes that it was charged since the process started.
    pub fn read_bytes(self) -> u64 {
        self.state.read_bytes.load(Ordering::Relaxed)
    }
}

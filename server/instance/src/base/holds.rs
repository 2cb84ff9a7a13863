//! The background tasks that can be held, by their names in `DEBUG HOLD`.

use std::ops::Index;
use tandem_store::hold::HoldPoint;

/// A background task. Each variant says what one step is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Task {
    /// Writes a checkpoint of one database that is due for it. Commands such as `SAVE` are not held.
    Checkpoint,
    /// Runs a step of the compaction in each database.
    Compaction,
    /// Begins an attempt to connect a link. Established links are not held.
    Dial,
    /// Runs a round of the search for expired keys.
    Expiry,
    /// Begins to send a full resync of one database, or a damaged range.
    FullResync,
    /// Writes the periodic heartbeats that are due.
    Heartbeat,
    /// Removes the segments that no log needs.
    Purge,
}

impl Task {
    /// All tasks, in the order of their declaration.
    pub const ALL: [Self; 7] = [
        Self::Checkpoint,
        Self::Compaction,
        Self::Dial,
        Self::Expiry,
        Self::FullResync,
        Self::Heartbeat,
        Self::Purge,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Checkpoint => "checkpoint",
            Self::Compaction => "compaction",
            Self::Dial => "dial",
            Self::Expiry => "expiry",
            Self::FullResync => "full-resync",
            Self::Heartbeat => "heartbeat",
            Self::Purge => "purge",
        }
    }

    /// Returns the task with this name, in any case.
    pub fn named(name: &[u8]) -> Option<Self> {
        let has_name = |task: &Self| name.eq_ignore_ascii_case(task.name().as_bytes());
        Self::ALL.into_iter().find(has_name)
    }
}

/// The hold points of all tasks of an instance.
#[derive(Debug, Default)]
pub struct Holds([HoldPoint; Task::ALL.len()]);

impl Index<Task> for Holds {
    type Output = HoldPoint;

    fn index(&self, task: Task) -> &HoldPoint {
        &self.0[task as usize]
    }
}

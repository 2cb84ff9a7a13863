//! Statistics for `INFO`. They are relaxed atomics: each is exact, but a set of them may be
//! inconsistent.

use super::commands::{CommandStats, Latencies};
use super::hotkeys::Hotkeys;
use super::saves::Saves;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tandem_lock::{Mutex, order};
use tandem_proto::ServerId;
use tandem_proto::command::{CommandSpec, Flags};

/// Number of log lines that could not be written.
pub static LOG_LINES_DROPPED: AtomicU64 = AtomicU64::new(0);

/// Category of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    Read,
    Write,
    /// Administrative commands.
    Admin,
    /// Other commands, such as those about the connection and transactions.
    Other,
}

impl Family {
    /// All categories, in the order of their numbers.
    pub const ALL: [Self; 4] = [Self::Read, Self::Write, Self::Admin, Self::Other];

    /// Returns the value of the label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Admin => "admin",
            Self::Other => "other",
        }
    }

    /// Returns the category of a command.
    fn of(spec: &CommandSpec) -> Self {
        match spec.flags {
            flags if flags.contains(Flags::WRITE) => Self::Write,
            flags if flags.contains(Flags::READONLY) => Self::Read,
            flags if flags.contains(Flags::ADMIN) => Self::Admin,
            _ => Self::Other,
        }
    }
}

/// The growth of a counter in the last second.
#[derive(Debug, Default)]
pub struct Rate {
    total: AtomicU64,
    per_second: AtomicU64,
}

impl Rate {
    fn sample(&self, total: u64) {
        let previous = self.total.swap(total, Ordering::Relaxed);
        self.per_second
            .store(total.saturating_sub(previous), Ordering::Relaxed);
    }

    pub fn per_second(&self) -> u64 {
        self.per_second.load(Ordering::Relaxed)
    }
}

/// Statistics since the start.
#[derive(Debug, Default)]
pub struct Stats {
    pub connections: AtomicU64,
    /// Resident memory at the last measurement.
    pub memory_bytes: AtomicU64,
    /// Size of the data and the logs at the last measurement.
    pub disk_bytes: AtomicU64,
    /// Connections that were rejected because there were too many.
    pub rejected: AtomicU64,
    /// Statistics of each command.
    pub commands: CommandStats,
    /// Time and traffic by key.
    pub hotkeys: Hotkeys,
    pub hits: AtomicU64,
    /// Reads that found no key.
    pub misses: AtomicU64,
    /// Expired keys that were removed.
    pub expired: AtomicU64,
    /// Expired fields of hashes that were removed.
    pub expired_fields: AtomicU64,
    /// The other masters for which expired or deleted keys wait, with the longest wait.
    pub expiry_waits_ms: Mutex<BTreeMap<ServerId, u64>, order::Innermost>,
    /// Objects that were unloaded from memory. They remain on disk.
    pub unloaded: AtomicU64,
    /// Keys that a cache has removed to make room.
    pub evicted_keys: AtomicU64,
    /// Scripts of `EVAL` that have made room for newer ones.
    pub evicted_scripts: AtomicU64,
    /// Clients that were disconnected because of `maxmemory-clients`.
    pub evicted_clients: AtomicU64,
    pub input_bytes: AtomicU64,
    pub output_bytes: AtomicU64,
    pub command_rate: Rate,
    pub input_rate: Rate,
    pub output_rate: Rate,
    pub saves: Saves,
    /// Unix seconds of the last successful `SAVE`, or of the start.
    pub last_save: AtomicU64,
    /// Whether a `SAVE` is in progress.
    pub saving: AtomicBool,
}

impl Stats {
    /// Returns the number of commands by category.
    pub fn families(&self) -> [u64; Family::ALL.len()] {
        let mut families = [0; Family::ALL.len()];
        for (named, calls) in self.commands.calls() {
            families[Family::of(named.spec) as usize] += calls;
        }
        families
    }

    /// Returns the latencies of the commands in a category.
    pub fn latencies(&self, family: Family) -> Latencies {
        self.commands
            .latencies(|named| Family::of(named.spec) == family)
    }

    /// Returns the number of commands.
    pub fn commands_total(&self) -> u64 {
        self.families().iter().sum()
    }

    /// Updates the rates. Must be called once a second.
    pub fn sample_rates(&self) {
        self.command_rate.sample(self.commands_total());
        self.input_rate
            .sample(self.input_bytes.load(Ordering::Relaxed));
        self.output_rate
            .sample(self.output_bytes.load(Ordering::Relaxed));
    }

    /// Resets the statistics (`CONFIG RESETSTAT`).
    pub fn reset(&self) {
        for counter in [
            &self.connections,
            &self.rejected,
            &self.hits,
            &self.misses,
            &self.expired,
            &self.expired_fields,
            &self.unloaded,
            &self.evicted_keys,
            &self.evicted_scripts,
            &self.evicted_clients,
            &self.input_bytes,
            &self.output_bytes,
        ] {
            counter.store(0, Ordering::Relaxed);
        }
        self.commands.reset();
    }
}

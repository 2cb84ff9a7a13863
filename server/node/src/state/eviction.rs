//! Eviction state that commands read without a lock. The memory thread updates it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tandem_lock::Mutex;
use tandem_proto::{Code, Refusal, StoredDatabase};
use tandem_store::Database;
use tandem_store::usage::Totals;

use tandem_instance::Instance;

/// Error of a command that would add data to a full cache. Clients match its wording.
static OUT_OF_MEMORY: Refusal = Refusal::fixed(
    Code::Oom,
    "command not allowed when used memory > 'maxmemory'.",
);

/// Whether the eviction policy applies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum PolicyState {
    /// There is no policy.
    #[default]
    Off,
    /// It is not known yet whether the data fits.
    Measuring,
    Active,
    /// It would delete much of the data at once, and is not applied.
    Held,
}

impl PolicyState {
    /// Returns the name in `INFO`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Measuring => "measuring",
            Self::Active => "active",
            Self::Held => "held",
        }
    }
}

/// The number of keys in each database.
pub(crate) type KeyCounts = Vec<(StoredDatabase, u64)>;

/// The state of a cache.
#[derive(Debug, Default)]
pub(crate) struct EvictionState {
    /// Whether reads count as uses.
    pub(crate) counts_reads: AtomicBool,
    /// Whether the data exceeds its bound and no key may be evicted.
    pub(crate) is_full: AtomicBool,
    /// The bounds that made it so.
    pub(crate) bytes_max: AtomicU64,
    pub(crate) keys_max: AtomicU64,
    /// Size of the data that counts against the bound.
    pub(crate) data_bytes: AtomicU64,
    pub(crate) policy: Mutex<PolicyState>,
    /// The keys at the last change of the settings, until the memory thread takes them. Later keys are a cache's own.
    pub(crate) keys_at_change: Mutex<Option<KeyCounts>>,
}

/// Error of a command that would add data to a full volume.
pub(crate) static OUT_OF_SPACE: Refusal = Refusal::fixed(
    Code::Misconf,
    "no space left on the log's device: writes are refused until it has room for twice its reserve, usually 128 MiB; enlarge the volume, or delete data",
);

impl EvictionState {
    /// Returns the error for commands that add data, while the cache or the volume is full.
    #[inline]
    pub(crate) fn refusal(&self, instance: &Instance) -> Option<&'static Refusal> {
        if instance.is_short_of_space() {
            return Some(&OUT_OF_SPACE);
        }
        (self.is_full.load(Ordering::Relaxed) && self.is_still_full(instance))
            .then_some(&OUT_OF_MEMORY)
    }

    /// Measures the data again, because a client that has just deleted keys expects room.
    #[cold]
    fn is_still_full(&self, instance: &Instance) -> bool {
        let used = totals(writable(instance));
        let exceeds = |count: u64, bound: &AtomicU64| count > bound.load(Ordering::Relaxed);
        let is_full = exceeds(used.bytes, &self.bytes_max) || exceeds(used.keys, &self.keys_max);
        self.is_full.fetch_and(is_full, Ordering::Relaxed);
        is_full
    }
}

/// Iterates over the databases that no other cluster has taken over.
pub(crate) fn writable(instance: &Instance) -> impl Iterator<Item = &Arc<Database>> {
    let databases = instance.store.selectable();
    databases.filter(|one| one.check_open().is_ok())
}

/// Counts the keys of all databases.
pub(crate) fn key_counts(instance: &Instance) -> KeyCounts {
    let count = |one: &Arc<Database>| (one.number, one.cells.reported_counts().keys.max(0) as u64);
    instance.store.selectable().map(count).collect()
}

/// Returns the sums over the keys of some databases.
pub(crate) fn totals<'d>(databases: impl Iterator<Item = &'d Arc<Database>>) -> Totals {
    let mut totals = Totals::default();
    for database in databases {
        totals += database.cells.usage.totals();
    }
    totals
}

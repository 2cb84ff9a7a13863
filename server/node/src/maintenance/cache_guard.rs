//! Decides whether an eviction policy applies. `maxmemory` is only a budget for a server that keeps its data on disk, so
//! a bound that is derived from it applies only once the data has been within it, as the data of Redis always is.
//!
//! ```text
//! off ─ a policy is set ─▶ measuring ─ the data fits ─▶ active ─ the policy ends ─▶ off
//!                           │  ▲   ▲                      │
//!                           ▼  │   └─ more data has arrived in another way than by a cache's writes
//!                           held: until the settings change, or the data shrinks
//! ```
//!
//! An active cache stays active when its bound is lowered, and across restarts.

use crate::state::eviction::{KeyCounts, PolicyState, key_counts, totals};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Instant;
use tandem_instance::Instance;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_store::disk::{Disk, RealDisk};
use tandem_store::{StoreError, checked_json};

/// Exists only while a policy applies.
const FILE: &str = "cache.json";
/// Bytes of the memory budget per key. The index then takes less than half of the budget.
pub(super) const BUDGET_PER_KEY: u64 = 128;

/// The contents of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Accepted {
    /// Whether `maxdata` has bounded the size, so that only the number of keys was within the budget.
    has_maxdata: bool,
    /// Whether the user had set neither `maxdata` nor `maxmemory`.
    is_unbounded: bool,
    /// The budget that the data has been within.
    budget_bytes: u64,
}

/// The circumstances of a round.
pub(super) struct Facts {
    pub(super) maxdata: u64,
    pub(super) maxmemory: u64,
    pub(super) budget_bytes: u64,
    /// Whether the data grows by the writes of another instance or of an import, which may have other settings.
    pub(super) is_receiving: bool,
    /// Whether a full resync has ended since the last round.
    pub(super) has_resynced: bool,
    /// The keys at the time when the settings changed, if they have since the last round.
    pub(super) keys_at_change: Option<KeyCounts>,
}

impl Facts {
    fn is_unbounded(&self) -> bool {
        self.maxdata == 0 && self.maxmemory == 0
    }
}

/// The size of as many keys as each database had when the measurement began.
struct Measurement {
    /// The number of keys that are still to be measured. The last database is the current one.
    left: KeyCounts,
    cursor: u64,
    bytes: u64,
}

/// The circumstances under which the data was too large.
struct Refused {
    keys: u64,
    was_receiving: bool,
}

pub(super) struct Guard<'i> {
    instance: &'i Instance,
    path: PathBuf,
    accepted: Option<Accepted>,
    /// Whether the file differs from `accepted`.
    is_unsaved: bool,
    measurement: Option<Measurement>,
    refused: Option<Refused>,
    failures: LogLimiter,
}

/// Adds the excess that a cache may have after a burst of writes.
fn with_margin(bound: u64) -> u64 {
    bound.saturating_add(bound / 8)
}

impl<'i> Guard<'i> {
    pub(super) fn new(instance: &'i Instance) -> Self {
        let path = instance.config.read().dir.join(FILE);
        Self {
            // Without the file, the data is only measured again.
            accepted: checked_json::load(&RealDisk, &path).ok().flatten(),
            instance,
            path,
            is_unsaved: false,
            measurement: None,
            refused: None,
            failures: LogLimiter::new(),
        }
    }

    /// Notes that no policy applies.
    pub(super) fn end(&mut self) {
        (self.measurement, self.refused) = (None, None);
        self.accept(None);
    }

    /// Returns the state of a policy that is set. Measures until `end` at most.
    pub(super) fn review(&mut self, facts: Facts, end: Instant) -> PolicyState {
        let (has_maxdata, budget_bytes) = (facts.maxdata > 0, facts.budget_bytes);
        let is_unbounded = facts.is_unbounded();
        let known = self.accepted.filter(|it| self.holds(*it, &facts));
        let budget_bytes = match known {
            Some(known) if !has_maxdata => known.budget_bytes.max(budget_bytes),
            _ => budget_bytes,
        };
        let state = if known.is_some() {
            PolicyState::Active
        } else if !has_maxdata {
            self.check_size(facts, end)
        } else if self.keys() <= with_margin(budget_bytes / BUDGET_PER_KEY) {
            PolicyState::Active
        } else {
            PolicyState::Held
        };
        if state == PolicyState::Active {
            (self.measurement, self.refused) = (None, None);
        }
        self.accept((state == PolicyState::Active).then_some(Accepted {
            has_maxdata,
            is_unbounded,
            budget_bytes,
        }));
        state
    }

    fn keys(&self) -> u64 {
        key_counts(self.instance).iter().map(|(_, keys)| keys).sum()
    }

    /// Whether an earlier result still says that the data is that of a cache.
    fn holds(&self, accepted: Accepted, facts: &Facts) -> bool {
        let is_within = |bytes: u64| {
            let used_bytes = totals(self.instance.store.selectable()).bytes;
            (accepted.has_maxdata || used_bytes <= bytes) && self.keys() <= bytes / BUDGET_PER_KEY
        };
        let is_unbounded = facts.is_unbounded();
        accepted.has_maxdata == (facts.maxdata > 0)
            // With `maxdata`, a user does not expect a lower budget to delete anything.
            && (!accepted.has_maxdata || accepted.budget_bytes <= facts.budget_bytes)
            // A first `maxmemory` may be meant as the budget of a database.
            && (is_unbounded || !accepted.is_unbounded)
            && !facts.has_resynced
            && (!is_unbounded || is_within(with_margin(facts.budget_bytes)))
            && (!facts.is_receiving || is_within(accepted.budget_bytes.saturating_mul(2)))
    }

    fn check_size(&mut self, facts: Facts, end: Instant) -> PolicyState {
        let is_outdated = |refused: &Refused| {
            (refused.was_receiving && !facts.is_receiving) || self.keys() * 16 < refused.keys * 15
        };
        let has_changed = facts.has_resynced || facts.keys_at_change.is_some();
        if has_changed || self.refused.as_ref().is_some_and(is_outdated) {
            (self.measurement, self.refused) = (None, None);
        }
        if self.refused.is_some() {
            return PolicyState::Held;
        }
        let mut measurement = self.measurement.take().unwrap_or_else(|| Measurement {
            left: (facts.keys_at_change).unwrap_or_else(|| key_counts(self.instance)),
            cursor: 0,
            bytes: 0,
        });
        let bytes_max = with_margin(facts.budget_bytes);
        let measured = measurement.advance(self.instance, bytes_max, end);
        if let Err(error) = &measured {
            self.warn(error, "failed to measure the data for `maxmemory-policy`");
        }
        if measured.is_err() || measurement.bytes > bytes_max {
            self.refused = Some(Refused {
                keys: self.keys(),
                was_receiving: facts.is_receiving,
            });
            PolicyState::Held
        } else if measurement.left.is_empty() {
            PolicyState::Active
        } else {
            self.measurement = Some(measurement);
            PolicyState::Measuring
        }
    }

    /// Stores a result. After a failure, each later call tries again.
    fn accept(&mut self, accepted: Option<Accepted>) {
        self.is_unsaved |= std::mem::replace(&mut self.accepted, accepted) != accepted;
        if !self.is_unsaved {
            return;
        }
        let stored = match accepted {
            Some(accepted) => checked_json::store_unsynced(&self.path, &accepted),
            None => self.remove_file(),
        };
        match stored {
            Ok(()) => self.is_unsaved = false,
            Err(error) => self.warn(&error, "failed to store whether `maxmemory-policy` applies"),
        }
    }

    /// The removal has to be durable, because the data may now outgrow the budget.
    fn remove_file(&self) -> std::io::Result<()> {
        match RealDisk.remove(&self.path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
            _ => (self.path.parent()).map_or(Ok(()), |it| RealDisk.sync_directory(it)),
        }
    }

    fn warn(&mut self, error: &(dyn std::error::Error + 'static), text: &str) {
        if let Some(omitted) = self.failures.admit() {
            tracing::warn!(error, omitted, "{text}");
        }
    }
}

impl Measurement {
    /// Measures until no key is left, the size exceeds `bytes_max`, or time runs out.
    fn advance(
        &mut self,
        instance: &Instance,
        bytes_max: u64,
        end: Instant,
    ) -> Result<(), StoreError> {
        while self.bytes <= bytes_max
            && let Some((number, keys)) = self.left.last_mut()
        {
            let (next, sizes) = match instance.store.get(*number).filter(|_| *keys > 0) {
                Some(database) => database.measure_some(self.cursor, instance.clock.now())?,
                None => (0, Vec::new()),
            };
            self.bytes += sizes.iter().take(*keys as usize).sum::<u64>();
            *keys = keys.saturating_sub(sizes.len() as u64);
            self.cursor = next;
            if next == 0 {
                self.left.pop();
            }
            if Instant::now() >= end {
                break;
            }
        }
        Ok(())
    }
}

//! Acknowledged writes, and writes with an unknown outcome.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The value of a key or field if an unanswered write was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Unsure(pub(super) Option<String>);

/// Expected value of a key or field.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Expected {
    /// The value after the last acknowledged write, or `None` if absent.
    pub(super) value: Option<String>,
    /// The alternative if the last, unanswered write was applied.
    pub(super) or: Option<Unsure>,
}

impl Expected {
    pub(super) fn allows(&self, found: Option<&str>) -> bool {
        found == self.value.as_deref()
            || self.or.as_ref().is_some_and(|or| found == or.0.as_deref())
    }
}

/// Increments of a counter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Sum {
    /// Sum of the acknowledged increments.
    pub(super) sure: u64,
    /// Sum of the unanswered increments.
    pub(super) unsure: u64,
}

/// One counter: a key, or a field of one.
pub(super) type Counter = (String, Option<String>);

/// A time without acknowledgements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    /// Time of the last acknowledgement before the gap.
    pub from: Instant,
    /// Its length.
    pub length: Duration,
}

/// The outcomes of all writes of some writers.
#[derive(Debug, Clone, Default)]
pub struct Ledger {
    pub(super) strings: BTreeMap<String, Expected>,
    /// Keys of `strings` that must have a TTL.
    pub(super) with_ttl: Vec<String>,
    /// Keys with a short TTL, each with the latest time at which it can expire.
    pub(super) short_lived: Vec<(String, Instant)>,
    pub(super) fields: BTreeMap<(String, String), Expected>,
    /// Pairs of keys that a transaction writes together, and that must be equal.
    pub(super) twins: Vec<(String, String)>,
    pub(super) counters: BTreeMap<Counter, Sum>,
    pub(super) acknowledged: u64,
    pub(super) unanswered: u64,
    pub(super) failures: Vec<String>,
    pub(super) gaps: Vec<Gap>,
}

impl Ledger {
    /// Writes that were acknowledged.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Writes that were refused or never answered.
    pub fn unanswered(&self) -> u64 {
        self.unanswered
    }

    /// The time and the error of the first few such writes of each writer.
    pub fn failures(&self) -> &[String] {
        &self.failures
    }

    /// Periods of at least 20 ms in which a writer had no acknowledgement, ordered by their start.
    pub fn gaps(&self) -> &[Gap] {
        &self.gaps
    }

    /// The longest time in which one of the writers had no acknowledgement.
    pub fn longest_gap(&self) -> Duration {
        let lengths = self.gaps.iter().map(|gap| gap.length);
        lengths.max().unwrap_or_default()
    }

    /// Adds the ledger of other writers.
    pub fn merge(&mut self, other: Self) {
        self.strings.extend(other.strings);
        self.with_ttl.extend(other.with_ttl);
        self.short_lived.extend(other.short_lived);
        self.fields.extend(other.fields);
        self.twins.extend(other.twins);
        for (counter, sum) in other.counters {
            let entry = self.counters.entry(counter).or_default();
            entry.sure += sum.sure;
            entry.unsure += sum.unsure;
        }
        self.acknowledged += other.acknowledged;
        self.unanswered += other.unanswered;
        self.failures.extend(other.failures);
        self.gaps.extend(other.gaps);
        self.gaps.sort_by_key(|gap| gap.from);
    }
}

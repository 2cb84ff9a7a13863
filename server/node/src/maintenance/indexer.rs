//! Completes the indexes of a cache or a quota in short steps, and bounds the sample of a quota.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tandem_proto::StoredDatabase;
use tandem_store::usage::{Coverage, Usage};
use tandem_store::{Database, Store, StoreError};

use crate::state::eviction::totals;
use tandem_instance::Instance;

/// Largest number of keys in the samples of all databases. Half as many give a standard error of 0.8 %.
const SAMPLED_MAX: u64 = 32_768;
/// Number of grains in a quota below which it would be too inexact.
const GRAINS_MIN: u64 = SAMPLED_MAX / 8;
/// Interval at which large collections are measured.
const PERIOD_MEASURE: Duration = Duration::from_secs(1);
/// Interval at which the progress of a scan is stored.
const PERIOD_SAVE: Duration = Duration::from_secs(5);

pub(super) struct Indexer<'i> {
    instance: &'i Instance,
    /// Database and hash of the large collections that are measured next.
    unmeasured: Vec<(StoredDatabase, u64)>,
    /// When the last of them was measured.
    measured: Instant,
    /// Since when the scan of a database has progress that is not stored.
    unsaved: BTreeMap<StoredDatabase, Instant>,
    /// The thread that stores it. Writers wait for the checks of this one, so it must not wait for the disk.
    saving: Option<JoinHandle<()>>,
}

impl Drop for Indexer<'_> {
    fn drop(&mut self) {
        drop(self.saving.take().map(JoinHandle::join));
    }
}

impl<'i> Indexer<'i> {
    pub(super) fn new(instance: &'i Instance) -> Self {
        Self {
            instance,
            unmeasured: Vec::new(),
            measured: Instant::now(),
            unsaved: BTreeMap::new(),
            saving: None,
        }
    }

    /// Measures the large collections that have changed. Returns whether time ran out.
    pub(super) fn measure(&mut self, end: Instant) -> Result<bool, StoreError> {
        let store = &self.instance.store;
        if self.unmeasured.is_empty() && self.measured.elapsed() >= PERIOD_MEASURE {
            self.measured = Instant::now();
            for database in store.selectable() {
                let hashes = database.cells.usage.unmeasured().into_iter();
                self.unmeasured
                    .extend(hashes.map(|hash| (database.number, hash)));
            }
        }
        while let Some((number, hash)) = self.unmeasured.pop() {
            if let Some(database) = store.get(number) {
                database.measure_large(hash, self.instance.clock.now())?;
            }
            self.measured = Instant::now();
            if self.measured >= end {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds the keys that the indexes have not seen yet. Returns whether time ran out.
    pub(super) fn scan(&mut self, end: Instant) -> Result<bool, StoreError> {
        for database in self.instance.store.selectable() {
            let is_sample = database.cells.usage.coverage() == Coverage::Sample;
            let mut is_late = false;
            while !is_late && database.index_more(self.instance.clock.now())? {
                if is_sample {
                    self.unsaved
                        .entry(database.number)
                        .or_insert_with(Instant::now);
                }
                is_late = Instant::now() >= end;
            }
            let since = self.unsaved.get(&database.number);
            let is_due = since.is_some_and(|since| !is_late || since.elapsed() >= PERIOD_SAVE);
            if is_due && self.begin_save(database) {
                self.unsaved.remove(&database.number);
            }
            if is_late {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns false if the save has to be tried again.
    fn begin_save(&mut self, database: &Arc<Database>) -> bool {
        self.saving.take_if(|thread| thread.is_finished());
        if self.saving.is_some() {
            return false;
        }
        let database = Arc::clone(database);
        let thread = std::thread::Builder::new().name("tandem-sizes".to_owned());
        let started = thread.spawn(move || {
            if let Err(error) = database.save_sizes() {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(
                    error,
                    "failed to store the sizes of keys; a restart scans them again"
                );
            }
        });
        self.saving = started.ok();
        self.saving.is_some()
    }
}

/// Keeps the samples small enough for memory, and fine enough for a quota of this size.
pub(super) fn fit_samples(store: &Store, quota_bytes: u64) {
    let samples = || store.selectable().map(|database| &database.cells.usage);
    let mut sampled = totals(store.selectable()).keys;
    if sampled < GRAINS_MIN {
        // If both the data and the quota have shrunk a lot, only a scan finds the keys that were left out.
        let grain_max = quota_bytes.div_ceil(GRAINS_MIN);
        for usage in samples().filter(|usage| usage.grain().bytes() > grain_max) {
            usage.reset();
        }
    }
    while sampled > SAMPLED_MAX {
        let finest = samples().map(Usage::grain).min();
        for usage in samples().filter(|usage| Some(usage.grain()) == finest) {
            usage.coarsen();
        }
        sampled = totals(store.selectable()).keys;
    }
}

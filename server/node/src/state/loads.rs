//! Measures the use of each partition, by which the operator can balance the shards.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tandem_lock::{Mutex, order};
use tandem_proto::StoredDatabase;
use tandem_proto::shards::Load;

use tandem_instance::Instance;

/// Commands are sampled at one in this many, because all threads share the counters.
const SAMPLING: u8 = 16;
/// Shortest time over which a rate is taken.
const SAMPLE_PERIOD: Duration = Duration::from_secs(10);
/// Time over which the rates are averaged, so that a burst moves no partition.
const HORIZON: Duration = Duration::from_mins(5);

#[derive(Debug)]
pub(crate) struct Loads {
    /// Commands since the last sample, by partition.
    counts: Vec<AtomicU64>,
    /// The time of that sample, and the average so far.
    rates: Mutex<BTreeMap<StoredDatabase, (Instant, Option<f64>)>, order::Load>,
}

impl Loads {
    pub(crate) fn new(partitions: u32) -> Self {
        Self {
            counts: (0..partitions).map(|_| AtomicU64::new(0)).collect(),
            rates: Mutex::default(),
        }
    }

    #[inline]
    pub(crate) fn count(&self, partition: StoredDatabase) {
        if fastrand::u8(..SAMPLING) == 0 {
            self.counts[partition.index()].fetch_add(SAMPLING.into(), Ordering::Relaxed);
        }
    }

    /// Describes the partitions that are served here.
    pub(crate) fn report(&self, instance: &Instance, now: Instant) -> BTreeMap<u32, Load> {
        let mut rates = self.rates.lock();
        rates.retain(|number, _| instance.shards.serves(*number));
        let served = (0..)
            .map(StoredDatabase)
            .zip(&self.counts)
            .filter(|(number, _)| instance.shards.serves(*number));
        let loads = served.map(|(number, count)| {
            let (since, rate) = rates.entry(number).or_insert_with(|| {
                count.store(0, Ordering::Relaxed);
                (now, None)
            });
            let period = now.saturating_duration_since(*since);
            if period >= SAMPLE_PERIOD {
                let sample = count.swap(0, Ordering::Relaxed) as f64 / period.as_secs_f64();
                let (old, weight) = (
                    rate.unwrap_or(sample),
                    period.div_duration_f64(HORIZON).min(1.0),
                );
                (*since, *rate) = (now, Some(old + (sample - old) * weight));
            }
            let database = instance.store.get(number);
            let load = Load {
                disk_bytes: database.map_or(0, |it| it.state_bytes()),
                data_bytes: database.map_or(0, |it| it.cells.usage.totals().bytes),
                commands: rate.map(|rate| rate as u64),
            };
            (number.0, load)
        });
        loads.collect()
    }
}

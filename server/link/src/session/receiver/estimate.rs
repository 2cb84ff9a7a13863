//! Estimates the progress of a session's full resyncs, and the time left. Only the status depends on it.
//!
//! Small objects arrive in the order of their hashes, so the first chunks predict the size of all. Large objects follow
//! them. Their only measure is the size that the source has announced, which is that of its compressed files.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use tandem_proto::StoredDatabase;
use tandem_proto::status::transfer::TransferStatus;

/// Least time between two samples.
const SAMPLE_PERIOD_MS: u64 = 1000;
/// Number of samples over which the rate is averaged.
const SAMPLES_MAX: usize = 30;

/// The full resyncs of one session, including the complete ones.
#[derive(Debug, Default)]
pub(super) struct Estimate {
    /// Number of records that each database has had. It stands in for the size until the scan begins.
    records: BTreeMap<StoredDatabase, u64>,
    scans: BTreeMap<StoredDatabase, Scan>,
    /// Size of the chunks of this session.
    chunk_bytes: u64,
    received_bytes: u64,
    samples: VecDeque<Sample>,
}

/// The size of all chunks up to a moment.
#[derive(Debug)]
struct Sample {
    uptime_ms: u64,
    bytes: u64,
}

/// The scan of one database, including the part that earlier connections have carried.
#[derive(Debug, Default)]
struct Scan {
    announced_bytes: u64,
    done_bytes: u64,
    /// Size of all small objects, extrapolated from the hashes so far.
    predicted_bytes: u64,
    is_complete: bool,
}

impl Scan {
    fn total_bytes(&self) -> u64 {
        if self.is_complete {
            return self.done_bytes;
        }
        let expected = self.announced_bytes.max(self.predicted_bytes);
        expected.max(self.done_bytes)
    }
}

impl Estimate {
    /// Adds a database whose full resync was agreed on.
    pub(super) fn add_database(&mut self, database: StoredDatabase, records: u64) {
        self.records.insert(database, records);
    }

    /// Begins a scan, or continues one after `done_bytes`.
    pub(super) fn begin_scan(
        &mut self,
        database: StoredDatabase,
        announced_bytes: u64,
        done_bytes: u64,
    ) {
        let scan = self.scans.entry(database).or_default();
        scan.announced_bytes = announced_bytes;
        scan.done_bytes = done_bytes;
    }

    /// Counts a chunk of `bytes`, for which `received_bytes` were sent. A part of a large object has a single hash.
    pub(super) fn add_chunk(
        &mut self,
        database: StoredDatabase,
        hashes: RangeInclusive<u64>,
        bytes: u64,
        received_bytes: u64,
    ) {
        self.chunk_bytes += bytes;
        self.received_bytes += received_bytes;
        let scan = self.scans.entry(database).or_default();
        scan.done_bytes += bytes;
        let (first, last) = hashes.into_inner();
        if first < last {
            let share = last as f64 / u64::MAX as f64;
            scan.predicted_bytes = (scan.done_bytes as f64 / share) as u64;
        }
    }

    pub(super) fn end_scan(&mut self, database: StoredDatabase) {
        self.scans.entry(database).or_default().is_complete = true;
    }

    /// Takes a sample for the rate if one is due, and returns whether it was.
    pub(super) fn sample(&mut self, uptime_ms: u64) -> bool {
        let is_recent = |last: &Sample| uptime_ms < last.uptime_ms + SAMPLE_PERIOD_MS;
        if self.scans.is_empty() || self.samples.back().is_some_and(is_recent) {
            return false;
        }
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        let bytes = self.chunk_bytes;
        self.samples.push_back(Sample { uptime_ms, bytes });
        true
    }

    /// Returns the progress; `None` before the first scan.
    pub(super) fn status(&self) -> Option<TransferStatus> {
        if self.scans.is_empty() {
            return None;
        }
        let done_bytes: u64 = self.scans.values().map(|it| it.done_bytes).sum();
        let begun: f64 = self.scans.values().map(|it| it.total_bytes() as f64).sum();
        let total_bytes = (begun * (1.0 + self.queued_per_begun())) as u64;
        Some(TransferStatus {
            total_bytes,
            done_bytes,
            received_bytes: self.received_bytes,
            seconds_left: self.seconds_for(total_bytes.saturating_sub(done_bytes)),
        })
    }

    /// Returns the size of the databases that wait at the source, as a multiple of the size of the others.
    fn queued_per_begun(&self) -> f64 {
        let mut queued = 0.0;
        let mut begun = 0.0_f64;
        for (database, records) in &self.records {
            if self.scans.contains_key(database) {
                begun += *records as f64;
            } else {
                queued += *records as f64;
            }
        }
        queued / begun.max(1.0)
    }

    /// Returns `None` without recent progress, and if the transfer continues although nothing seems to be left.
    fn seconds_for(&self, left_bytes: u64) -> Option<u64> {
        let oldest = self.samples.front()?;
        let newest = self.samples.back()?;
        let bytes = newest.bytes - oldest.bytes;
        let elapsed_ms = newest.uptime_ms - oldest.uptime_ms;
        let left_ms = left_bytes.saturating_mul(elapsed_ms).checked_div(bytes)?;
        (left_bytes > 0).then(|| left_ms.div_ceil(1000))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quarter(index: u64) -> RangeInclusive<u64> {
        let first = index << 62;
        first..=first + u64::MAX / 4
    }

    fn begun(announced_bytes: u64) -> Estimate {
        let mut estimate = Estimate::default();
        estimate.add_database(StoredDatabase(0), 10);
        assert_eq!(estimate.status(), None);
        estimate.begin_scan(StoredDatabase(0), announced_bytes, 0);
        assert!(estimate.sample(0));
        assert!(!estimate.sample(999));
        estimate
    }

    fn text_at(estimate: &mut Estimate, seconds: u64) -> String {
        estimate.sample(seconds * 1000);
        estimate.status().unwrap().to_string()
    }

    #[test]
    fn hashes_correct_the_size_of_compressed_data() {
        let mut estimate = begun(500);
        estimate.add_chunk(StoredDatabase(0), quarter(0), 1000, 7);
        estimate.sample(10_000);
        let expected = TransferStatus {
            total_bytes: 4000,
            done_bytes: 1000,
            received_bytes: 7,
            seconds_left: Some(30),
        };
        assert_eq!(estimate.status(), Some(expected));
    }

    #[test]
    fn the_part_before_a_cut_is_done_but_does_not_raise_the_rate() {
        let mut estimate = begun(4000);
        estimate.begin_scan(StoredDatabase(0), 4000, 2000);
        estimate.add_chunk(StoredDatabase(0), quarter(2), 1000, 0);
        assert_eq!(text_at(&mut estimate, 10), "75 %, 0 min 10 s left");
    }

    #[test]
    fn large_objects_are_measured_by_the_announced_size() {
        let mut estimate = begun(4000);
        estimate.add_chunk(StoredDatabase(0), 0..=u64::MAX, 1000, 0);
        estimate.add_chunk(StoredDatabase(0), 5..=5, 1000, 0);
        assert_eq!(text_at(&mut estimate, 10), "50 %, 0 min 10 s left");
        estimate.add_chunk(StoredDatabase(0), 5..=5, 3000, 0);
        assert_eq!(text_at(&mut estimate, 20), "99 %");
    }

    #[test]
    fn complete_and_queued_databases_count() {
        let mut estimate = begun(1500);
        estimate.add_database(StoredDatabase(1), 30);
        estimate.add_chunk(StoredDatabase(0), 0..=u64::MAX, 1000, 0);
        estimate.end_scan(StoredDatabase(0));
        assert_eq!(text_at(&mut estimate, 10), "25 %, 0 min 30 s left");
    }

    #[test]
    fn a_stalled_scan_has_no_time_left() {
        let mut estimate = begun(4000);
        estimate.add_chunk(StoredDatabase(0), quarter(0), 1000, 0);
        for seconds in 1..40 {
            estimate.sample(seconds * 1000);
        }
        assert_eq!(text_at(&mut estimate, 40), "25 %");
    }
}

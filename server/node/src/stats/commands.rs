//! Calls, errors and latency of each command, for the sections commandstats, errorstats and
//! latencystats of `INFO`.
//!
//! Each I/O thread has its own table, so that counting needs no atomic read-modify-write. `INFO`
//! adds the tables.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tandem_lock::Mutex;
use tandem_proto::command::Named;

/// Latencies below 2^7 ns share the first bucket. Each power of two above has four.
const FIRST_EXPONENT: u32 = 7;
const BUCKETS: usize = 4 * 28;
/// Largest number of distinct errors. Beyond it, new ones are not counted.
const ERRORS_MAX: usize = 128;

/// Statistics of a command or subcommand in one thread.
#[derive(Debug)]
struct Row {
    calls: AtomicU64,
    nanos: AtomicU64,
    rejected: AtomicU64,
    failed: AtomicU64,
    latency: [AtomicU64; BUCKETS],
}

impl Default for Row {
    fn default() -> Self {
        Self {
            calls: AtomicU64::new(0),
            nanos: AtomicU64::new(0),
            rejected: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            latency: [const { AtomicU64::new(0) }; BUCKETS],
        }
    }
}

/// Statistics of an I/O thread, by the numbers of [`Named`]. Only that thread changes them.
#[derive(Debug)]
pub struct CommandCounts {
    rows: Vec<Row>,
    /// Set by `CONFIG RESETSTAT`, after which the thread starts a new table.
    is_retired: AtomicBool,
}

/// Increments a counter that no other thread changes.
#[inline]
fn add(counter: &AtomicU64, count: u64) {
    counter.store(counter.load(Relaxed).wrapping_add(count), Relaxed);
}

impl CommandCounts {
    #[inline]
    pub fn called(&self, number: usize, nanos: u64) {
        let row = &self.rows[number];
        add(&row.calls, 1);
        add(&row.nanos, nanos);
        add(&row.latency[bucket_of(nanos)], 1);
    }

    /// Counts a command that was rejected before it ran.
    pub fn rejected(&self, number: usize) {
        add(&self.rows[number].rejected, 1);
    }

    /// Counts a call with an error reply.
    pub fn failed(&self, number: usize) {
        add(&self.rows[number].failed, 1);
    }
}

#[inline]
fn bucket_of(nanos: u64) -> usize {
    let exponent = nanos.max(1).ilog2();
    if exponent < FIRST_EXPONENT {
        return 0;
    }
    let quarter = (nanos >> (exponent - 2)) & 3;
    (4 * (exponent - FIRST_EXPONENT) as usize + quarter as usize + 1).min(BUCKETS - 1)
}

/// Returns the largest latency of a bucket in nanoseconds.
fn bucket_end(bucket: usize) -> u64 {
    let (exponent, quarter) = (bucket as u64 / 4, bucket as u64 % 4);
    ((4 + quarter) << FIRST_EXPONENT << exponent) / 4
}

/// Number of buckets below 1024 ns, which is the first level of [`CommandSummary::histogram`].
const FIRST_LEVEL: usize = 4 * (10 - FIRST_EXPONENT as usize) + 1;

/// Statistics of a command in all threads.
#[derive(Debug, Clone, PartialEq)]
pub struct CommandSummary {
    /// Name, such as `config|get` for a subcommand.
    pub name: Cow<'static, str>,
    pub calls: u64,
    /// Total duration of all calls.
    pub time: Duration,
    /// Number of times that it was rejected before it ran.
    pub rejected: u64,
    /// Number of error replies.
    pub failed: u64,
    latency: Vec<u64>,
}

impl CommandSummary {
    /// Returns the latency in microseconds that `percent` of the calls did not exceed.
    pub fn percentile(&self, percent: f64) -> f64 {
        let wanted = (self.calls as f64 * percent / 100.0).ceil() as u64;
        let mut seen = 0;
        let bucket = self.latency.iter().position(|count| {
            seen += count;
            seen >= wanted
        });
        bucket_end(bucket.unwrap_or_default()) as f64 / 1000.0
    }

    /// Returns how many calls took at most 1, 2, 4, 8, ... microseconds, for `LATENCY HISTOGRAM`.
    /// Levels without additional calls are omitted.
    pub fn histogram(&self) -> Vec<(u64, u64)> {
        let (first, rest) = self.latency.split_at(FIRST_LEVEL);
        let levels = std::iter::once(first).chain(rest.chunks(4)).enumerate();
        let mut seen = 0;
        let level = |(at, buckets): (usize, &[u64])| {
            let more: u64 = buckets.iter().sum();
            seen += more;
            // Redis stores seven significant bits of a latency and reports the largest value with
            // these bits.
            let end = (1 << (10 + at)) + (1 << (3 + at)) - 1;
            (more > 0).then_some((end / 1000, seen))
        };
        levels.filter_map(level).collect()
    }
}

/// A histogram for Prometheus.
#[derive(Debug)]
pub struct Latencies {
    /// Upper bounds in seconds, which double from about 1 µs, with the number of calls in each bucket.
    pub buckets: Vec<(f64, u64)>,
    /// Total duration of all calls, in seconds.
    pub sum: f64,
}

/// Number of finite bounds of [`Latencies`]. The last is about a second.
const LEVELS: usize = 21;

/// Statistics of all threads, and the numbers of errors.
#[derive(Debug, Default)]
pub struct CommandStats {
    threads: Mutex<Vec<Arc<CommandCounts>>>,
    errors: Mutex<BTreeMap<String, u64>>,
}

impl CommandStats {
    /// Creates the table of an I/O thread.
    pub fn register(&self) -> Arc<CommandCounts> {
        let counts = Arc::new(CommandCounts {
            rows: Named::all().map(|_| Row::default()).collect(),
            is_retired: AtomicBool::new(false),
        });
        self.threads.lock().push(Arc::clone(&counts));
        counts
    }

    /// Replaces a thread's table after a reset. To be called between commands.
    #[inline]
    pub fn renew(&self, counts: &mut Arc<CommandCounts>) {
        if counts.is_retired.load(Relaxed) {
            *counts = self.register();
        }
    }

    /// Counts an error reply by its code, the word after the `-`.
    #[cold]
    pub fn answered_error(&self, reply: &[u8]) {
        let words = reply.strip_prefix(b"-").unwrap_or(reply);
        let mut words = words.split(|byte| matches!(byte, b' ' | b'\r' | b'\n'));
        let code = String::from_utf8_lossy(words.next().unwrap_or_default());
        let mut errors = self.errors.lock();
        if errors.len() < ERRORS_MAX || errors.contains_key(&*code) {
            *errors.entry(code.into_owned()).or_default() += 1;
        }
    }

    pub fn reset(&self) {
        for counts in self.threads.lock().drain(..) {
            counts.is_retired.store(true, Relaxed);
        }
        self.errors.lock().clear();
    }

    /// Returns the number of calls of each command.
    pub fn calls(&self) -> impl Iterator<Item = (Named, u64)> {
        let threads = self.threads.lock().clone();
        Named::all().enumerate().map(move |(at, named)| {
            let rows = threads.iter().filter_map(|counts| counts.rows.get(at));
            (named, rows.map(|row| row.calls.load(Relaxed)).sum())
        })
    }

    /// Adds up the latencies of the selected commands.
    pub fn latencies(&self, is_selected: impl Fn(&Named) -> bool) -> Latencies {
        let ends = (0..LEVELS).map(|level| bucket_end(FIRST_LEVEL - 1 + 4 * level) as f64 / 1e9);
        let mut buckets: Vec<_> = ends.chain([f64::INFINITY]).map(|end| (end, 0)).collect();
        let (threads, mut sum) = (self.threads.lock().clone(), 0.0);
        let rows = threads
            .iter()
            .flat_map(|counts| Named::all().zip(&counts.rows));
        for (_, row) in
            rows.filter(|(named, row)| row.calls.load(Relaxed) > 0 && is_selected(named))
        {
            sum += row.nanos.load(Relaxed) as f64 / 1e9;
            for (bucket, count) in row.latency.iter().enumerate() {
                let level = bucket.saturating_sub(FIRST_LEVEL - 1).div_ceil(4);
                buckets[level.min(LEVELS)].1 += count.load(Relaxed);
            }
        }
        Latencies { buckets, sum }
    }

    /// Returns the commands that were called or rejected.
    pub fn commands(&self) -> Vec<CommandSummary> {
        let threads = self.threads.lock().clone();
        let sum = |read: &dyn Fn(&Row) -> &AtomicU64, at: usize| -> u64 {
            let rows = threads.iter().filter_map(|counts| counts.rows.get(at));
            rows.map(|row| read(row).load(Relaxed)).sum()
        };
        let one = |(at, named): (usize, Named)| CommandSummary {
            name: named.name(),
            calls: sum(&|row| &row.calls, at),
            time: Duration::from_nanos(sum(&|row| &row.nanos, at)),
            rejected: sum(&|row| &row.rejected, at),
            failed: sum(&|row| &row.failed, at),
            latency: (0..BUCKETS)
                .map(|b| sum(&|row| &row.latency[b], at))
                .collect(),
        };
        let all = Named::all().enumerate().map(one);
        all.filter(|one| one.calls + one.rejected > 0).collect()
    }

    /// Returns the number of errors by code.
    pub fn errors(&self) -> BTreeMap<String, u64> {
        self.errors.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_counted_below_the_next_bound_of_the_histogram() {
        for (nanos, bound) in [
            (5, 1024e-9),
            (1023, 1024e-9),
            (1025, 2048e-9),
            (1 << 40, f64::INFINITY),
        ] {
            let stats = CommandStats::default();
            stats.register().called(0, nanos);
            assert!(
                stats.latencies(|_| true).buckets.contains(&(bound, 1)),
                "{nanos}"
            );
            assert!(
                stats.latencies(|_| false).buckets.contains(&(bound, 0)),
                "{nanos}"
            );
        }
    }

    #[test]
    fn a_latency_lies_in_its_bucket() {
        for nanos in [0, 1, 127, 128, 159, 160, 1_000, 1_000_000, 3_000_000_000] {
            let bucket = bucket_of(nanos);
            assert!(nanos < bucket_end(bucket).max(1), "{nanos} in {bucket}");
            assert!(
                bucket == 0 || nanos >= bucket_end(bucket - 1),
                "{nanos} in {bucket}"
            );
        }
        assert_eq!(bucket_of(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn the_tables_of_all_threads_add_up_until_a_reset() {
        let stats = CommandStats::default();
        let (mut one, other) = (stats.register(), stats.register());
        let number = |name: &str| Named::find(name.as_bytes()).unwrap().number();
        let (get, set) = (number("get"), number("set"));
        for _ in 0..99 {
            one.called(get, 1_000);
        }
        other.called(get, 1_000_000);
        other.failed(get);
        other.rejected(set);
        let commands = stats.commands();
        let names: Vec<&str> = commands.iter().map(|one| &*one.name).collect();
        assert_eq!(names, ["set", "get"]);
        let summary = &commands[1];
        let counts = (summary.calls, summary.failed, summary.rejected);
        assert_eq!(counts, (100, 1, 0));
        assert_eq!(summary.time, Duration::from_micros(1_099));
        assert!((1.0..1.3).contains(&summary.percentile(50.0)));
        assert!((1_000.0..1_300.0).contains(&summary.percentile(99.9)));
        assert_eq!(summary.histogram(), [(1, 99), (1_056, 100)]);

        stats.reset();
        one.called(get, 1);
        assert_eq!(stats.commands(), []);
        stats.renew(&mut one);
        one.called(get, 1);
        assert_eq!(stats.commands()[0].calls, 1);
    }

    #[test]
    fn errors_are_counted_by_their_code() {
        let stats = CommandStats::default();
        stats.answered_error(b"-WRONGTYPE Operation against\r\n");
        stats.answered_error(b"-ERR x\r\n");
        stats.answered_error(b"-ERR y\r\n");
        let expected = [("ERR".to_owned(), 2), ("WRONGTYPE".to_owned(), 1)];
        assert_eq!(stats.errors(), BTreeMap::from(expected));
    }
}

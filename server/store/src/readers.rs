//! Threads that read from the disk in parallel, and the latency measurement that decides when they are used.
//!
//! Reads through the page cache need threads: AIO waits for them, and the default seccomp profiles of container runtimes
//! forbid `io_uring`. A thread costs two context switches per read, which is more than a hit in the page cache.

use crate::background::lower_priority;
use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;
use tandem_lock::{Condvar, Mutex, MutexGuard};

/// Largest number of concurrent reads.
const THREADS_MAX: usize = 32;
/// Largest number of threads that were called and have not got a core yet. Each one calls the next. Threads are thus
/// added while the others wait for the disk, but not while they wait for a core, which they would take from checkpoints
/// and compaction.
const CALLED_MAX: usize = 2;
/// Time after which a thread without work ends.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Expected duration of a lookup that hits the page cache. Any time beyond it is added to `excess_us`.
const CACHED_LOOKUP_US: u64 = 25;
/// Value of `excess_us` above which the disk counts as slow: about two reads from a local SSD.
const SLOW_US: u64 = 200;
/// Upper limit of `excess_us`, so that about a thousand fast lookups bring it back to 0.
const EXCESS_US_MAX: u64 = 1000 * CACHED_LOOKUP_US;
/// Longest reported duration of a lookup that includes waits for a core, which must not look like a slow disk for ever.
const QUEUED_LOOKUP_MAX: Duration = Duration::from_micros(20 * CACHED_LOOKUP_US);

thread_local! {
    /// Upper limit for the duration of one lookup that this thread reports.
    static REPORTED_MAX: Cell<Duration> = const { Cell::new(Duration::MAX) };
}

pub(crate) type Task = Box<dyn FnOnce() + Send>;

/// The way that a lookup takes when it reads ahead.
#[derive(Clone, Copy)]
pub(crate) enum Way {
    Direct,
    Cached,
    Threaded,
}

/// The readers of a process.
#[derive(Default)]
pub(crate) struct Readers {
    /// Running total of the microseconds by which lookups exceeded `CACHED_LOOKUP_US`. Faster ones reduce it.
    excess_us: AtomicU64,
    /// Number of lookups, by [`Way`].
    counts: [AtomicU64; 3],
    /// Whether the kernel has refused direct reads since the last successful one.
    is_direct_refused: AtomicBool,
    state: Mutex<State>,
    signal: Condvar,
}

#[derive(Default)]
struct State {
    /// The tasks that are left of each caller. Callers take turns, so that a long `MGET` delays no other client.
    queue: VecDeque<std::vec::IntoIter<Task>>,
    /// Number of tasks in the queue.
    queued: usize,
    threads: usize,
    /// Number of threads that were woken or started, and have not looked at the queue yet.
    called: usize,
}

impl State {
    fn take_task(&mut self) -> Option<Task> {
        let mut tasks = self.queue.pop_front()?;
        let task = tasks.next().expect("no list in the queue is empty");
        if tasks.len() > 0 {
            self.queue.push_back(tasks);
        }
        self.queued -= 1;
        Some(task)
    }
}

impl std::fmt::Debug for Readers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Readers")
            .field("excess_us", &self.excess_us)
            .finish_non_exhaustive()
    }
}

impl Readers {
    /// Whether lookups have recently waited for the disk.
    #[inline]
    pub(crate) fn is_disk_slow(&self) -> bool {
        self.excess_us.load(Ordering::Relaxed) > SLOW_US
    }

    /// Notes how long a lookup took.
    pub(crate) fn note(&self, took: Duration) {
        let took = took.min(REPORTED_MAX.get());
        let update = |old: u64| {
            let new = (old + took.as_micros() as u64).saturating_sub(CACHED_LOOKUP_US);
            Some(new.min(EXCESS_US_MAX)).filter(|new| *new != old)
        };
        let excess = &self.excess_us;
        (excess.try_update(Ordering::Relaxed, Ordering::Relaxed, update)).ok();
    }

    /// Notes how long a successful direct read took.
    pub(crate) fn note_direct(&self, took: Duration) {
        self.note(took.min(QUEUED_LOOKUP_MAX));
        if self.is_direct_refused() {
            self.is_direct_refused.store(false, Ordering::Relaxed);
        }
    }

    /// Notes that direct reads are not available.
    pub(crate) fn note_refusal(&self, error: &std::io::Error) {
        static LOGGED: Once = Once::new();
        self.is_direct_refused.store(true, Ordering::Relaxed);
        LOGGED.call_once(|| {
            tracing::info!(
                error = error as &dyn std::error::Error,
                "direct reads are not available; threads read from the disk instead"
            );
        });
    }

    pub(crate) fn is_direct_refused(&self) -> bool {
        self.is_direct_refused.load(Ordering::Relaxed)
    }

    pub(crate) fn count(&self, way: Way, lookups: usize) {
        self.counts[way as usize].fetch_add(lookups as u64, Ordering::Relaxed);
    }

    pub(crate) fn count_of(&self, way: Way) -> u64 {
        self.counts[way as usize].load(Ordering::Relaxed)
    }

    /// Runs the tasks in parallel. Drops them if no thread can be started.
    pub(crate) fn start(self: &Arc<Self>, tasks: Vec<Task>) {
        if tasks.is_empty() {
            return;
        }
        self.count(Way::Threaded, tasks.len());
        let mut state = self.state.lock();
        state.queued += tasks.len();
        state.queue.push_back(tasks.into_iter());
        self.call_threads(&mut state);
        if state.threads == 0 {
            *state = State::default();
        }
    }

    fn call_threads(self: &Arc<Self>, state: &mut State) {
        while state.called < CALLED_MAX.min(state.queued) {
            if !self.signal.notify_one() {
                if state.threads == THREADS_MAX {
                    return;
                }
                let readers = Arc::clone(self);
                let thread = std::thread::Builder::new().name("tandem-read".to_owned());
                if thread.spawn(move || readers.work()).is_err() {
                    return;
                }
                state.threads += 1;
            }
            state.called += 1;
        }
    }

    fn work(self: &Arc<Self>) {
        // Clients whose keys are in memory come first.
        lower_priority();
        REPORTED_MAX.set(QUEUED_LOOKUP_MAX);
        let mut state = self.state.lock();
        state.called -= 1;
        loop {
            if let Some(task) = state.take_task() {
                self.call_threads(&mut state);
                MutexGuard::unlocked(&mut state, task);
            } else if !self.signal.wait_for(&mut state, IDLE_TIMEOUT).timed_out() {
                // This condition variable has no spurious wake-ups.
                state.called -= 1;
            } else if state.queued == 0 {
                state.threads -= 1;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    const DEADLINE: Duration = Duration::from_mins(1);

    #[test]
    fn the_disk_is_slow_until_lookups_have_been_fast_for_a_while() {
        let readers = Readers::default();
        let note = |count, us| (0..count).for_each(|_| readers.note(Duration::from_micros(us)));
        note(10_000, 10);
        note(1, 100);
        assert!(!readers.is_disk_slow());
        note(1, 60_000_000);
        note(500, 5);
        assert!(readers.is_disk_slow());
        note(1_000, 5);
        assert!(!readers.is_disk_slow());
    }

    #[test]
    fn tasks_run_in_parallel_and_a_long_list_does_not_delay_a_short_one() {
        let readers = Arc::new(Readers::default());
        let (begins, begun) = channel();
        // Each task runs until the sender that it hands out is dropped.
        let task = |caller: &'static str| -> Task {
            let begins = begins.clone();
            Box::new(move || {
                let (end, ended) = channel::<()>();
                drop(begins.send((caller, end)));
                ended.recv().ok();
            })
        };
        let next = || begun.recv_timeout(DEADLINE).unwrap();
        readers.start((0..1000).map(|_| task("long")).collect());
        let mut running: Vec<_> = (0..THREADS_MAX).map(|_| next()).collect();
        readers.start(vec![task("short")]);
        running.truncate(THREADS_MAX - 2);
        assert!([next(), next()].iter().any(|task| task.0 == "short"));
    }
}

//! The two threads that wait for the logs' disk, so that no other has to.
//!
//! ```text
//! committer   on request: a round of the ring, which makes all that is written durable
//! syncer      the logs' own files: once a second, after a few megabytes, and when the ring needs room
//! ```

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tandem_config::AppendFsync;
use tandem_lock::{Condvar, Mutex, order};
use tandem_store::disk::SYNC_STEP_BYTES;
use tandem_store::{Database, Lsn, Store};

/// Number of periods between two syncs of the files while the ring makes all writes durable, and they go on.
const BUSY_PERIODS: u32 = 10;

/// One of the two threads.
#[derive(Debug, Default)]
struct Waiter {
    is_wanted: Mutex<bool>,
    signal: Condvar,
    busy_since: Mutex<Option<Instant>, order::Innermost>,
}

impl Waiter {
    fn request(&self) {
        if !std::mem::replace(&mut *self.is_wanted.lock(), true) {
            self.signal.notify_one();
        }
    }

    /// Waits for a request, and returns whether there was one.
    fn wait(&self, timeout: Duration) -> bool {
        let mut is_wanted = self.is_wanted.lock();
        if !*is_wanted {
            self.signal.wait_for(&mut is_wanted, timeout);
        }
        std::mem::take(&mut *is_wanted)
    }

    fn run<T>(&self, work: impl FnOnce() -> T) -> (T, Duration) {
        let begun = Instant::now();
        *self.busy_since.lock() = Some(begun);
        let outcome = work();
        *self.busy_since.lock() = None;
        (outcome, begun.elapsed())
    }
}

/// Starts syncs and reports when they are complete.
#[derive(Debug)]
pub struct Syncer {
    period: Duration,
    of_ring: Waiter,
    of_files: Waiter,
    stop: AtomicBool,
    always: AtomicBool,
    never: AtomicBool,
}

impl Syncer {
    pub(crate) fn new(period: Duration) -> Self {
        Self {
            period,
            of_ring: Waiter::default(),
            of_files: Waiter::default(),
            stop: AtomicBool::new(false),
            always: AtomicBool::new(false),
            never: AtomicBool::new(false),
        }
    }

    /// Applies the setting `appendfsync`.
    pub fn configure(&self, policy: AppendFsync) {
        self.always
            .store(policy == AppendFsync::Always, Ordering::Relaxed);
        self.never
            .store(policy == AppendFsync::No, Ordering::Relaxed);
    }

    /// Whether every write is durable before its reply.
    #[inline]
    pub fn syncs_always(&self) -> bool {
        self.always.load(Ordering::Relaxed)
    }

    /// Starts what is due after the logs have grown. `is_awaited` says that a quorum waits until they are durable.
    pub(crate) fn note_growth(&self, store: &Store, is_awaited: bool) {
        if is_awaited || self.syncs_always() || store.ring.has_held() {
            self.request();
        } else if store.opened().any(|it| self.has_step(it)) {
            self.of_files.request();
        }
    }

    fn has_step(&self, database: &Database) -> bool {
        let log = &database.log;
        !self.never.load(Ordering::Relaxed)
            && log.written().bytes_since(log.synced()) >= SYNC_STEP_BYTES
    }

    /// Requests that everything that has been written becomes durable.
    pub fn request(&self) {
        self.of_ring.request();
    }

    /// Ends both threads.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::Release);
        self.of_ring.request();
        self.of_files.request();
    }

    /// Returns when the oldest sync in progress began. That of a round over many logs begins with each of them.
    pub fn waiting_since(&self, store: &Store) -> Option<Instant> {
        let rounds = [&self.of_ring, &self.of_files].map(|it| *it.busy_since.lock());
        let round = rounds.into_iter().flatten().min();
        let log = round.and_then(|begun| store.last_sync().max(Some(begun)));
        let ring = store.ring.writing_since();
        log.into_iter().chain(ring).min()
    }

    /// Returns for how many milliseconds that sync has run; 0 if there is none.
    pub fn age_ms(&self, store: &Store) -> u64 {
        let since = self.waiting_since(store);
        since.map_or(0, |it| it.elapsed().as_millis() as u64)
    }

    /// Runs the committer. `done` is called with the duration of each round.
    pub fn commit(&self, store: &Store, done: impl Fn(Duration)) {
        while !self.stop.load(Ordering::Acquire) {
            if !self.of_ring.wait(self.period) && !self.syncs_always() && !store.ring.has_held() {
                continue;
            }
            let ((), took) = self.of_ring.run(|| store.ring.commit());
            done(took);
            if store.ring.wants_syncs() || store.opened().any(|it| self.has_step(it)) {
                self.of_files.request();
            }
        }
    }

    /// Runs the syncer. `done` is called with the duration of each round that has synced a log.
    pub fn sync(&self, store: &Store, done: impl Fn(Duration)) {
        let mut ticked = Instant::now();
        let (mut skipped, mut written) = (0, 0);
        while !self.stop.load(Ordering::Acquire) {
            self.of_files
                .wait(self.period.saturating_sub(ticked.elapsed()));
            let mut are_all_due = store.ring.take_wanted_syncs();
            let mut are_new_due = false;
            if ticked.elapsed() >= self.period {
                ticked = Instant::now();
                let ends = store.opened().map(|it| it.log.written().0);
                let before = std::mem::replace(&mut written, ends.fold(0, u64::wrapping_add));
                skipped += 1;
                let may_wait = self.syncs_always() && before != written && skipped < BUSY_PERIODS;
                are_new_due = !self.never.load(Ordering::Relaxed);
                are_all_due |= are_new_due && !may_wait;
            }
            if are_all_due {
                skipped = 0;
            }
            let is_due = |it: &Database| {
                are_all_due
                    || (it.log.synced() == Lsn::ZERO && (are_new_due || it.log.is_full()))
                    || self.has_step(it)
                    // It keeps its file open until then.
                    || it.log.has_ended()
            };
            let (has_synced, took) = self.of_files.run(|| store.sync_logs(is_due));
            if has_synced {
                done(took);
            }
        }
    }
}

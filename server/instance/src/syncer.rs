//! The thread that syncs the logs: once a second and after a few megabytes
//! (`everysec`), after every turn with writes (`always`), or on request. One fsync covers
//! everything that was written before it (group commit).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tandem_config::AppendFsync;
use tandem_lock::{Condvar, Mutex};
use tandem_store::Store;
use tandem_store::disk::SYNC_STEP_BYTES;
use tandem_store::log::Log;

/// Starts syncs and reports when they are complete.
#[derive(Debug)]
pub struct Syncer {
    period: Duration,
    wanted: Mutex<bool>,
    signal: Condvar,
    stop: AtomicBool,
    always: AtomicBool,
    never: AtomicBool,
    started: Instant,
    /// Milliseconds from `started` to the end of the last sync.
    last_ms: AtomicU64,
    /// Increases before and after each sync, so it is odd during one.
    edges: AtomicU64,
}

impl Syncer {
    pub(crate) fn new(period: Duration) -> Self {
        Self {
            period,
            wanted: Mutex::new(false),
            signal: Condvar::new(),
            stop: AtomicBool::new(false),
            always: AtomicBool::new(false),
            never: AtomicBool::new(false),
            started: Instant::now(),
            last_ms: AtomicU64::new(0),
            edges: AtomicU64::new(0),
        }
    }

    /// Applies the setting `appendfsync`.
    pub fn configure(&self, policy: AppendFsync) {
        self.always
            .store(policy == AppendFsync::Always, Ordering::Relaxed);
        self.never
            .store(policy == AppendFsync::No, Ordering::Relaxed);
    }

    /// Whether every write is synced before its reply.
    #[inline]
    pub fn syncs_always(&self) -> bool {
        self.always.load(Ordering::Relaxed)
    }

    /// Starts a sync ahead of the timer if a log has grown by a step.
    pub fn note_growth(&self, store: &Store) {
        if self.has_step(store) {
            // Wake the thread without setting `wanted`: a request during a sync would start another one for a few
            // bytes.
            let _wanted = self.wanted.lock();
            self.signal.notify_one();
        }
    }

    fn has_step(&self, store: &Store) -> bool {
        let unsynced = |log: &Log| log.written().bytes_since(log.durable());
        !self.never.load(Ordering::Relaxed)
            && store
                .opened()
                .any(|one| unsynced(&one.log) >= SYNC_STEP_BYTES)
    }

    /// Requests a sync of everything that has been written.
    pub fn request(&self) {
        let mut wanted = self.wanted.lock();
        if !*wanted {
            *wanted = true;
            self.signal.notify_one();
        }
    }

    /// Ends the thread after a last sync.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::Release);
        self.request();
    }

    /// Returns the milliseconds since the last sync. The value grows if a disk hangs.
    pub fn age_ms(&self) -> u64 {
        (self.started.elapsed().as_millis() as u64)
            .saturating_sub(self.last_ms.load(Ordering::Acquire))
    }

    /// Returns a number that identifies the sync in progress, if there is one.
    pub fn running(&self) -> Option<u64> {
        let edges = self.edges.load(Ordering::Relaxed);
        (edges % 2 == 1).then_some(edges)
    }

    /// Runs the thread. `done` is called with the duration of each sync.
    pub fn run(&self, store: &Store, done: impl Fn(Duration)) {
        let mut moved = false;
        while !self.stop.load(Ordering::Acquire) {
            let asked = {
                let mut wanted = self.wanted.lock();
                // A sync that has failed is not repeated at once.
                if !(*wanted || moved && self.has_step(store)) {
                    self.signal.wait_for(&mut wanted, self.period);
                }
                std::mem::take(&mut *wanted)
            };
            let due = asked || !self.never.load(Ordering::Relaxed);
            moved = false;
            self.edges.fetch_add(1, Ordering::Relaxed);
            let begun = Instant::now();
            for database in store.opened() {
                // A failed log is synced in any case, because the kernel may take arbitrarily long.
                if due || database.log.has_ended() {
                    let before = database.log.durable();
                    moved |= database.sync().is_ok_and(|after| after > before);
                }
            }
            self.edges.fetch_add(1, Ordering::Relaxed);
            if moved || asked {
                done(begun.elapsed());
            }
            self.last_ms
                .store(self.started.elapsed().as_millis() as u64, Ordering::Release);
        }
        let begun = Instant::now();
        for database in store.opened() {
            // The log reports its errors.
            drop(database.sync());
        }
        done(begun.elapsed());
    }
}

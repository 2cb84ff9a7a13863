//! The thread that syncs the logs: once a second and after a few megabytes from clients
//! (`everysec`), after every turn with writes (`always`), or on request. One fsync covers
//! everything that was written before it (group commit).

use crate::instance::Instance;
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Starts syncs and reports when they are complete.
#[derive(Debug)]
pub struct Syncer {
    wanted: Mutex<bool>,
    signal: Condvar,
    stop: AtomicBool,
    started: Instant,
    /// Milliseconds from `started` to the end of the last sync.
    last_ms: AtomicU64,
}

const PERIOD: Duration = Duration::from_secs(1);

impl Default for Syncer {
    fn default() -> Self {
        Self {
            wanted: Mutex::new(false),
            signal: Condvar::new(),
            stop: AtomicBool::new(false),
            started: Instant::now(),
            last_ms: AtomicU64::new(0),
        }
    }
}

impl Syncer {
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

    /// Runs the thread. `done` is called with the duration of each sync. `periodic` returns whether
    /// to sync once a second (not for `appendfsync no`).
    pub fn run(
        &self,
        instance: &Arc<Instance>,
        periodic: impl Fn() -> bool,
        done: impl Fn(Duration),
    ) {
        while !self.stop.load(Ordering::Acquire) {
            let asked = {
                let mut wanted = self.wanted.lock();
                if !*wanted {
                    self.signal.wait_for(&mut wanted, PERIOD);
                }
                std::mem::take(&mut *wanted)
            };
            let due = asked || periodic();
            let mut moved = false;
            let begun = Instant::now();
            for database in instance.store.opened() {
                // A failed log is synced in any case, because the kernel may take arbitrarily long.
                if due || database.log.has_ended() {
                    let before = database.log.durable();
                    moved |= database.sync().is_ok_and(|after| after > before);
                }
            }
            if moved || asked {
                done(begun.elapsed());
            }
            self.last_ms
                .store(self.started.elapsed().as_millis() as u64, Ordering::Release);
        }
        let begun = Instant::now();
        for database in instance.store.opened() {
            // The log reports its errors.
            drop(database.sync());
        }
        done(begun.elapsed());
    }
}

//! The state that the elector's task shares with the rest of the instance.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use tandem_link::election::Report;
use tandem_lock::{Mutex, order};
use tokio::sync::Notify;

/// The inputs of the elector that other threads provide, and its latest report.
#[derive(Debug, Default)]
pub struct Elections {
    pub report: Mutex<Report, order::Innermost>,
    /// Why a voter in `sync-voters` that has no charter does not lead or follow.
    pub wait: Mutex<Option<String>, order::Innermost>,
    /// Notified when the elector should not wait for its next tick.
    pub news: Notify,
    /// Whether the instance has given up its role for a reason that an election would not remove.
    pub is_barred: AtomicBool,
    /// Number of elections for which this process has stood, and that it has won.
    pub stood: AtomicU64,
    pub won: AtomicU64,
    /// Increases once a second for each I/O thread that runs.
    pulses: AtomicU64,
    /// The `stat` files of the I/O threads.
    workers: Mutex<Vec<PathBuf>, order::Innermost>,
    promotions: AtomicUsize,
    /// Number of calls of [`watch_disk`](Self::watch_disk) that have begun, and that have ended.
    stores_begun: AtomicU64,
    stores_ended: AtomicU64,
}

/// Marks a candidacy, or the departure of a primary, as running. The elector does not stand until it is dropped.
#[derive(Debug)]
pub struct Promoting<'e>(&'e Elections);

impl Drop for Promoting<'_> {
    fn drop(&mut self) {
        self.0.promotions.fetch_sub(1, SeqCst);
        self.0.news.notify_one();
    }
}

impl Elections {
    pub fn begin_promotion(&self) -> Promoting<'_> {
        self.promotions.fetch_add(1, SeqCst);
        Promoting(self)
    }

    pub fn is_promoting(&self) -> bool {
        self.promotions.load(SeqCst) > 0
    }

    /// Runs a step that stores a promise or the identity. The syncer does not notice if it hangs, because a group
    /// without a leader has no new records to sync.
    pub fn watch_disk<T>(&self, store: impl FnOnce() -> T) -> T {
        self.stores_begun.fetch_add(1, SeqCst);
        let outcome = store();
        self.stores_ended.fetch_add(1, SeqCst);
        outcome
    }

    /// Returns the number of such steps that have ended, while another one runs.
    pub fn storing(&self) -> Option<u64> {
        let ended = self.stores_ended.load(SeqCst);
        (self.stores_begun.load(SeqCst) > ended).then_some(ended)
    }

    /// Notes that an I/O thread runs.
    pub fn pulse(&self) {
        self.pulses.fetch_add(1, Relaxed);
    }

    pub fn pulses(&self) -> u64 {
        self.pulses.load(Relaxed)
    }

    /// Registers the calling thread as an I/O thread.
    pub fn enrol_worker(&self) {
        if let Ok(path) = std::fs::canonicalize("/proc/thread-self/stat") {
            self.workers.lock().push(path);
        }
    }

    /// Returns the CPU time of all I/O threads in clock ticks; 0 without `/proc`.
    pub fn worker_ticks(&self) -> u64 {
        let workers = self.workers.lock().clone();
        workers.iter().filter_map(|path| cpu_ticks(path)).sum()
    }
}

/// Returns the sum of `utime` and `stime`, the fields 14 and 15 in `proc_pid_stat(5)`.
fn cpu_ticks(path: &Path) -> Option<u64> {
    let stat = std::fs::read_to_string(path).ok()?;
    let (_, after_name) = stat.rsplit_once(')')?;
    let times = after_name.split_whitespace().skip(11).take(2);
    times.map(|it| it.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, Instant};

    #[test]
    fn a_busy_worker_shows_progress_without_a_pulse() {
        let elections = Elections::default();
        elections.enrol_worker();
        let before = elections.worker_ticks();
        let deadline = Instant::now() + Duration::from_secs(20);
        while elections.worker_ticks() == before {
            assert!(Instant::now() < deadline, "the CPU time stands still");
        }
    }
}

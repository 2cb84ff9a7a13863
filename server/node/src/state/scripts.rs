//! The script cache, and the state of a busy script.
//!
//! ```text
//! EVAL ─▶ on the client's own I/O thread ─▶ reply
//!            │ after busy-reply-threshold: its writes are dropped, and it restarts
//!            ▼
//!         on the script thread, while others get -BUSY ─▶ reply, or SCRIPT KILL
//! ```

use super::turn::Turn;
use crate::stats::commands::CommandCounts;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tandem_lock::{Mutex, RwLock};
use tandem_script::{Digest, Script};

/// Largest number of cached scripts that came from `EVAL` rather than `SCRIPT LOAD`, as in Redis 7.4.
const EVALUATED_MAX: usize = 500;

/// A cached script.
#[derive(Debug)]
pub struct KnownScript {
    pub script: Script,
    /// Whether the script has accessed undeclared keys. If so, it locks the whole database up front.
    pub uses_undeclared_keys: AtomicBool,
    /// Whether `SCRIPT LOAD` added the script, which keeps it until `SCRIPT FLUSH`.
    is_loaded: AtomicBool,
    /// Logical time of the last run, for eviction.
    used: AtomicU64,
}

/// A script that has exceeded the busy threshold.
#[derive(Debug)]
pub struct BusyScript {
    /// The digest of the script, or the name of the function.
    pub name: String,
    /// Whether it is a function, called by `FCALL`.
    pub is_function: bool,
    /// The command with its arguments.
    pub command: Vec<Vec<u8>>,
    pub started: Instant,
    /// Set to interrupt the script.
    pub is_killed: Arc<AtomicBool>,
}

/// A job for the script thread.
type ScriptJob = Box<dyn FnOnce(&mut Turn) + Send>;

/// The scripts of a server.
#[derive(Default)]
pub struct Scripts {
    known: RwLock<BTreeMap<Digest, Arc<KnownScript>>>,
    runs: AtomicU64,
    flushes: AtomicU64,
    busy: Mutex<Option<Arc<BusyScript>>>,
    is_busy: AtomicBool,
    /// The busy threshold in milliseconds; 0 for none.
    threshold_ms: AtomicU64,
    jobs: OnceLock<Sender<ScriptJob>>,
}

impl std::fmt::Debug for Scripts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Scripts")
            .field("known", &self.known.read().len())
            .field("busy", &self.busy)
            .finish_non_exhaustive()
    }
}

impl Scripts {
    /// Finds a script.
    pub fn find(&self, digest: &Digest) -> Option<Arc<KnownScript>> {
        let known = self.known.read();
        let found = known.get(digest)?;
        let run = self.runs.fetch_add(1, Ordering::Relaxed);
        found.used.store(run, Ordering::Relaxed);
        Some(Arc::clone(found))
    }

    /// Whether a script is known.
    pub fn has(&self, digest: &Digest) -> bool {
        self.known.read().contains_key(digest)
    }

    /// Caches a script.
    pub fn add(&self, script: Script, is_loaded: bool) -> Arc<KnownScript> {
        let mut known = self.known.write();
        if let Some(found) = known.get(&script.digest) {
            found.is_loaded.fetch_or(is_loaded, Ordering::Relaxed);
            return Arc::clone(found);
        }
        let added = Arc::new(KnownScript {
            uses_undeclared_keys: AtomicBool::new(false),
            is_loaded: AtomicBool::new(is_loaded),
            used: AtomicU64::new(self.runs.fetch_add(1, Ordering::Relaxed)),
            script,
        });
        known.insert(added.script.digest, Arc::clone(&added));
        added
    }

    /// Removes the least recently used script of `EVAL` if there are too many. Returns whether it did.
    pub(crate) fn evict(&self) -> bool {
        let mut known = self.known.write();
        let evaluated = known
            .iter()
            .filter(|(_, one)| !one.is_loaded.load(Ordering::Relaxed))
            .map(|(digest, one)| (one.used.load(Ordering::Relaxed), *digest));
        if evaluated.clone().count() <= EVALUATED_MAX {
            return false;
        }
        let oldest = evaluated.min();
        oldest.is_some_and(|(_, digest)| known.remove(&digest).is_some())
    }

    /// Returns the bodies of the scripts that `SCRIPT LOAD` has added.
    pub(crate) fn loaded(&self) -> Vec<Vec<u8>> {
        let known = self.known.read();
        let loaded = known
            .values()
            .filter(|it| it.is_loaded.load(Ordering::Relaxed));
        loaded.map(|it| it.script.body.clone()).collect()
    }

    /// Removes one script.
    pub(crate) fn remove(&self, digest: &[u8]) {
        if let Ok(digest) = Digest::try_from(digest) {
            self.known.write().remove(&digest);
        }
        self.flushes.fetch_add(1, Ordering::Relaxed);
    }

    /// Empties the cache.
    pub fn flush(&self) {
        self.known.write().clear();
        self.flushes.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of flushes.
    pub fn flushes(&self) -> u64 {
        self.flushes.load(Ordering::Relaxed)
    }

    /// Returns the number of cached scripts and their total size in bytes.
    pub fn size(&self) -> (usize, usize) {
        let known = self.known.read();
        let bytes = known.values().map(|one| one.script.body.len()).sum();
        (known.len(), bytes)
    }

    /// Sets how long a script may run before other clients get BUSY; zero disables this.
    pub fn set_threshold(&self, threshold: Duration) {
        let ms = threshold.as_millis() as u64;
        self.threshold_ms.store(ms, Ordering::Relaxed);
    }

    /// Returns the run time after which other clients get `BUSY`.
    pub fn threshold(&self) -> Option<Duration> {
        let ms = self.threshold_ms.load(Ordering::Relaxed);
        (ms > 0).then(|| Duration::from_millis(ms))
    }

    /// Whether a script has exceeded the busy threshold.
    #[inline]
    pub fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::Relaxed)
    }

    /// Returns the script that has exceeded the busy threshold, if any.
    pub fn busy(&self) -> Option<Arc<BusyScript>> {
        self.busy.lock().clone()
    }

    /// Sets or clears the script that has exceeded the busy threshold.
    pub fn set_busy(&self, busy: Option<Arc<BusyScript>>) {
        self.is_busy.store(busy.is_some(), Ordering::Release);
        *self.busy.lock() = busy;
    }

    /// Queues a job for the script thread, which ends with the server.
    pub fn run_in_background(
        &self,
        register: impl FnOnce() -> Arc<CommandCounts>,
        job: ScriptJob,
    ) -> std::io::Result<()> {
        let jobs = if let Some(jobs) = self.jobs.get() {
            jobs
        } else {
            let (sender, receiver) = channel::<ScriptJob>();
            let counts = register();
            let run = move || {
                let mut turn = Turn::new(counts);
                for job in receiver {
                    job(&mut turn);
                }
            };
            let thread = std::thread::Builder::new().name("tandem-script".to_owned());
            thread.stack_size(tandem_script::STACK_BYTES).spawn(run)?;
            self.jobs.get_or_init(|| sender)
        };
        jobs.send(job)
            .map_err(|_| std::io::Error::other("the scripts' thread has ended"))
    }
}

//! The scripts that clients have sent, and the one that other clients wait for.
//!
//! ```text
//! EVAL ─▶ on the client's own I/O thread ─▶ reply
//!            │ after busy-reply-threshold: its writes are dropped, and it begins again
//!            ▼
//!         on the scripts' thread, while others are told -BUSY ─▶ reply, or SCRIPT KILL
//! ```

use super::turn::Turn;
use crate::stats::commands::CommandCounts;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tandem_script::{Digest, Script};

/// Scripts that are kept of those that only EVAL has brought, as in Redis 7.4.
const EVALUATED_MAX: usize = 500;

/// A script that clients have sent.
#[derive(Debug)]
pub struct KnownScript {
    /// It.
    pub script: Script,
    /// Whether it has asked for keys that were not named: its database is locked as a whole from the start.
    pub reaches_out: AtomicBool,
    /// Whether SCRIPT LOAD has brought it, so that it stays until SCRIPT FLUSH.
    is_loaded: AtomicBool,
    /// When it ran last, as a count of runs.
    used: AtomicU64,
}

/// A script that runs while other clients are told so.
#[derive(Debug)]
pub struct BusyScript {
    /// The digest of the script, or the name of the function.
    pub name: String,
    /// Whether FCALL has called it.
    pub is_function: bool,
    /// The command with its arguments.
    pub command: Vec<Vec<u8>>,
    /// When it began.
    pub started: Instant,
    /// Set when it has to end.
    pub is_killed: Arc<AtomicBool>,
}

/// A job for the script thread.
type Job = Box<dyn FnOnce(&mut Turn) + Send>;

/// The scripts of a server.
#[derive(Default)]
pub struct Scripts {
    known: RwLock<BTreeMap<Digest, Arc<KnownScript>>>,
    runs: AtomicU64,
    flushes: AtomicU64,
    busy: Mutex<Option<Arc<BusyScript>>>,
    is_busy: AtomicBool,
    /// Milliseconds after which others are told; 0: never.
    threshold_ms: AtomicU64,
    jobs: OnceLock<Sender<Job>>,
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

    /// Adds a script. One that only EVAL has brought is forgotten when there are many.
    pub fn add(&self, script: Script, is_loaded: bool) -> Arc<KnownScript> {
        let mut known = self.known.write();
        if let Some(found) = known.get(&script.digest) {
            found.is_loaded.fetch_or(is_loaded, Ordering::Relaxed);
            return Arc::clone(found);
        }
        let evaluated = known
            .iter()
            .filter(|(_, one)| !one.is_loaded.load(Ordering::Relaxed))
            .map(|(digest, one)| (one.used.load(Ordering::Relaxed), *digest));
        if !is_loaded && evaluated.clone().count() >= EVALUATED_MAX {
            let oldest = evaluated.min();
            oldest.and_then(|(_, digest)| known.remove(&digest));
        }
        let added = Arc::new(KnownScript {
            reaches_out: AtomicBool::new(false),
            is_loaded: AtomicBool::new(is_loaded),
            used: AtomicU64::new(self.runs.fetch_add(1, Ordering::Relaxed)),
            script,
        });
        known.insert(added.script.digest, Arc::clone(&added));
        added
    }

    /// Forgets all scripts.
    pub fn flush(&self) {
        self.known.write().clear();
        self.flushes.fetch_add(1, Ordering::Relaxed);
    }

    /// How often that has happened.
    pub fn flushes(&self) -> u64 {
        self.flushes.load(Ordering::Relaxed)
    }

    /// How many scripts are known, and the bytes of their texts.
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

    /// After which time others are told.
    pub fn threshold(&self) -> Option<Duration> {
        let ms = self.threshold_ms.load(Ordering::Relaxed);
        (ms > 0).then(|| Duration::from_millis(ms))
    }

    /// Whether a script has exceeded the busy threshold.
    #[inline]
    pub fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::Relaxed)
    }

    /// That script.
    pub fn busy(&self) -> Option<Arc<BusyScript>> {
        self.busy.lock().clone()
    }

    /// Sets or clears the script that has exceeded the busy threshold.
    pub fn set_busy(&self, busy: Option<Arc<BusyScript>>) {
        self.is_busy.store(busy.is_some(), Ordering::Release);
        *self.busy.lock() = busy;
    }

    /// Runs a job on the scripts' thread, behind those that are there. The thread ends with the server.
    pub fn run_apart(
        &self,
        register: impl FnOnce() -> Arc<CommandCounts>,
        job: Job,
    ) -> std::io::Result<()> {
        let jobs = if let Some(jobs) = self.jobs.get() {
            jobs
        } else {
            let (sender, receiver) = channel::<Job>();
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

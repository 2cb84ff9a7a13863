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
use tandem_instance::base::memory::definition_bytes_max;
use tandem_lock::{Mutex, RwLock};
use tandem_proto::Refusal;
use tandem_script::{Digest, Script};

/// Largest number of cached scripts that came from `EVAL` rather than `SCRIPT LOAD`, as in Redis 7.4.
const EVALUATED_MAX: usize = 500;
/// Largest number of scripts that `SCRIPT LOAD` accepts.
const LOADED_MAX: usize = 100_000;

/// A cached script.
#[derive(Debug)]
pub struct KnownScript {
    pub script: Script,
    /// Whether the script has accessed undeclared keys. If so, it locks the whole database up front.
    pub uses_undeclared_keys: AtomicBool,
    /// Logical time of the last run, for eviction.
    used: AtomicU64,
}

/// Scripts by their digests.
#[derive(Default)]
struct Part {
    scripts: BTreeMap<Digest, Arc<KnownScript>>,
    /// Size of all bodies.
    bytes: usize,
}

impl Part {
    fn remove(&mut self, digest: &Digest) -> Option<Arc<KnownScript>> {
        let removed = self.scripts.remove(digest)?;
        self.bytes -= removed.script.body.len();
        Some(removed)
    }
}

/// The cached scripts. None is in both parts.
#[derive(Default)]
struct Known {
    /// Those of `SCRIPT LOAD`, which stay until `SCRIPT FLUSH`.
    loaded: Part,
    evaluated: Part,
}

impl Known {
    fn get(&self, digest: &Digest) -> Option<&Arc<KnownScript>> {
        let loaded = self.loaded.scripts.get(digest);
        loaded.or_else(|| self.evaluated.scripts.get(digest))
    }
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
    known: RwLock<Known>,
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
            .field("known", &self.size().0)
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
        self.known.read().get(digest).is_some()
    }

    /// Checks that `SCRIPT LOAD` may add a script.
    pub(crate) fn admit(&self, script: &Script) -> Result<(), Refusal> {
        let bytes_max = definition_bytes_max();
        let loaded = &self.known.read().loaded;
        let fits =
            loaded.scripts.len() < LOADED_MAX && loaded.bytes + script.body.len() <= bytes_max;
        if fits || loaded.scripts.contains_key(&script.digest) {
            return Ok(());
        }
        Err(Refusal::err(format_args!(
            "the loaded scripts have reached their limit of {LOADED_MAX} scripts or {bytes_max} bytes; pass values as \
             arguments instead of building scripts from them, and remove the old ones with SCRIPT FLUSH"
        )))
    }

    /// Caches a script.
    pub fn add(&self, script: Script, is_loaded: bool) -> Arc<KnownScript> {
        let mut known = self.known.write();
        if let Some(found) = known.loaded.scripts.get(&script.digest) {
            return Arc::clone(found);
        }
        let added = known.evaluated.remove(&script.digest).unwrap_or_else(|| {
            Arc::new(KnownScript {
                uses_undeclared_keys: AtomicBool::new(false),
                used: AtomicU64::new(self.runs.fetch_add(1, Ordering::Relaxed)),
                script,
            })
        });
        let part = if is_loaded {
            &mut known.loaded
        } else {
            &mut known.evaluated
        };
        part.bytes += added.script.body.len();
        part.scripts.insert(added.script.digest, Arc::clone(&added));
        added
    }

    /// Removes the least recently used script of `EVAL` if they are too many or too large. Returns whether it did.
    pub(crate) fn evict(&self) -> bool {
        let bytes_max = definition_bytes_max();
        let evaluated = &mut self.known.write().evaluated;
        let count = evaluated.scripts.len();
        if count <= 1 || (count <= EVALUATED_MAX && evaluated.bytes <= bytes_max) {
            return false;
        }
        let all = evaluated.scripts.iter();
        let oldest = all.map(|(digest, one)| (one.used.load(Ordering::Relaxed), *digest));
        (oldest.min()).is_some_and(|(_, digest)| evaluated.remove(&digest).is_some())
    }

    /// Returns the bodies of the scripts that `SCRIPT LOAD` has added.
    pub(crate) fn loaded(&self) -> Vec<Vec<u8>> {
        let known = self.known.read();
        let loaded = known.loaded.scripts.values();
        loaded.map(|it| it.script.body.clone()).collect()
    }

    /// Removes one script.
    pub(crate) fn remove(&self, digest: &[u8]) {
        if let Ok(digest) = Digest::try_from(digest) {
            let mut known = self.known.write();
            known.loaded.remove(&digest);
            known.evaluated.remove(&digest);
        }
        self.flushes.fetch_add(1, Ordering::Relaxed);
    }

    /// Empties the cache.
    pub fn flush(&self) {
        *self.known.write() = Known::default();
        self.flushes.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of flushes.
    pub fn flushes(&self) -> u64 {
        self.flushes.load(Ordering::Relaxed)
    }

    /// Returns the number of cached scripts and their total size in bytes.
    pub fn size(&self) -> (usize, usize) {
        let Known { loaded, evaluated } = &*self.known.read();
        let count = loaded.scripts.len() + evaluated.scripts.len();
        (count, loaded.bytes + evaluated.bytes)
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

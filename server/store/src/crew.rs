//! Threads that help their caller with work on borrowed data.
//!
//! The caller works too, and never waits for a helper that has not begun. Scoped threads would need no `unsafe`, but
//! starting them takes about as long as the work lasts, and each one abandons its part of the heap when it ends.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;
use tandem_lock::{Condvar, Mutex, MutexGuard};

/// Time after which a helper without work ends.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

type Job<'j> = &'j (dyn Fn() + Sync);

/// A caller and its helpers, which are started on demand.
pub struct Crew {
    name: &'static str,
    threads: usize,
    board: Arc<Board>,
}

#[derive(Default)]
struct Board {
    state: Mutex<State>,
    posted: Condvar,
    finished: Condvar,
}

/// Without a `job`, `wanted` and `working` are 0.
#[derive(Default)]
struct State {
    job: Option<Job<'static>>,
    /// Number of helpers that may still join the job.
    wanted: usize,
    /// Number of helpers that run the job.
    working: usize,
    /// Number of helpers that exist.
    started: usize,
    has_panicked: bool,
}

impl std::fmt::Debug for Crew {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Crew")
            .field("threads", &self.threads)
            .finish_non_exhaustive()
    }
}

impl Crew {
    /// Creates a crew of this many threads, including the caller. The others get the name.
    pub fn new(name: &'static str, threads: usize) -> Self {
        Self {
            name,
            threads: threads.max(1),
            board: Arc::default(),
        }
    }

    /// Returns the number of threads, including the caller.
    pub fn threads(&self) -> usize {
        self.threads
    }

    /// Passes each item to `work`, on at most this many threads. Returns when all are done.
    pub fn for_each<I>(&self, threads: usize, items: I, work: impl Fn(I::Item) + Sync)
    where
        I: Iterator + Send,
    {
        let items = Mutex::<I>::new(items);
        let next = || items.lock().next();
        let helpers = threads.min(self.threads).saturating_sub(1);
        self.run(helpers, &|| {
            while let Some(item) = next() {
                work(item);
            }
        });
    }

    /// Like [`for_each`](Self::for_each), with as many threads as items. Returns the results in any order.
    pub(crate) fn map<T: Sync, R: Send>(
        &self,
        items: &[T],
        work: impl Fn(&T) -> R + Sync,
    ) -> Vec<R> {
        let results = Mutex::<Vec<R>>::new(Vec::with_capacity(items.len()));
        self.for_each(items.len(), items.iter(), |item| {
            let result = work(item);
            results.lock().push(result);
        });
        std::mem::take(&mut *results.lock())
    }

    /// Runs `job` on this thread, and at the same time on at most `helpers` others.
    #[expect(unsafe_code, reason = "helpers outlive the data that a job borrows")]
    fn run(&self, helpers: usize, job: Job<'_>) {
        let board = &*self.board;
        let mut state = board.state.lock();
        if helpers == 0 || state.job.is_some() {
            drop(state);
            return job();
        }
        while state.started < helpers && self.start_helper().is_ok() {
            state.started += 1;
        }
        // SAFETY: only the lifetime changes. A helper takes the job under the lock while `wanted` is above 0, and is
        // counted in `working` until its call has ended. This function cannot return or unwind before it has seen both
        // at 0 and removed the job. No other caller changes them meanwhile, because it finds a job.
        state.job = Some(unsafe { std::mem::transmute::<Job<'_>, Job<'static>>(job) });
        state.wanted = helpers;
        let outcome = MutexGuard::unlocked(&mut state, || {
            for _ in 0..helpers {
                board.posted.notify_one();
            }
            catch_unwind(AssertUnwindSafe(job))
        });
        state.wanted = 0;
        while state.working > 0 {
            board.finished.wait_for(&mut state, IDLE_TIMEOUT);
        }
        state.job = None;
        let has_panicked = std::mem::take(&mut state.has_panicked);
        drop(state);
        if let Err(panic) = outcome {
            resume_unwind(panic);
        }
        assert!(!has_panicked, "a helper has panicked");
    }

    fn start_helper(&self) -> std::io::Result<()> {
        let board = Arc::clone(&self.board);
        let thread = std::thread::Builder::new().name(self.name.to_owned());
        thread.spawn(move || board.help()).map(drop)
    }
}

impl Board {
    fn help(&self) {
        let mut state = self.state.lock();
        loop {
            if state.wanted > 0
                && let Some(job) = state.job
            {
                state.wanted -= 1;
                state.working += 1;
                let outcome =
                    MutexGuard::unlocked(&mut state, || catch_unwind(AssertUnwindSafe(job)));
                state.has_panicked |= outcome.is_err();
                state.working -= 1;
                if state.working == 0 {
                    self.finished.notify_one();
                }
            } else if self.posted.wait_for(&mut state, IDLE_TIMEOUT).timed_out() {
                state.started -= 1;
                return;
            }
        }
    }
}

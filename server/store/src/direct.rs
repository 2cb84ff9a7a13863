//! Reads rows ahead from the thread that serves their clients, without a context switch.
//!
//! ```text
//! queued ─▶ attempt with what is at hand ─▶ finished
//!   ▲         │ a block of rows is missing     │ anything else is missing
//!   └─ direct read ── fails in any way ──▶ a thread of `Readers`
//! ```
//!
//! A lookup that waits holds neither its tree nor a table, so a slow disk delays no removal. A failed read is not reported
//! here: the command repeats it, and finds the damage as any lookup does.

use std::collections::VecDeque;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::{Arc, Weak, mpsc};
use std::time::{Duration, Instant};

use lsm_tree::TableId;

use crate::aio::{READS_MAX, Read, Ring};
use crate::readers::{Task, Way};
use crate::tree::{Arrived, BlockPlace, Lookup, Obstacle, Tree};

/// Largest number of direct reads for one lookup. It needs another one after each wrong answer of a filter.
const BLOCKS_MAX: usize = 3;
/// Time after which direct reads are tried again, if the kernel has refused them.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);

/// The lookups of one thread. Each shares a *waiter* `W` with the others of its caller. The last one to end either
/// [returns](Self::advance) the waiter, or drops it on any thread.
pub struct DirectReader<W> {
    queue: VecDeque<Job<W>>,
    /// Created for the first direct read.
    ring: Option<Box<Ring<Submitted<W>>>>,
    /// Largest number of its reads in flight.
    depth: usize,
    refused_at: Option<Instant>,
}

struct Job<W> {
    tree: Weak<Tree>,
    lookup: Lookup,
    arrived: Vec<Arrived>,
    waiter: Arc<W>,
}

struct Submitted<W> {
    job: Job<W>,
    place: BlockPlace,
    since: Instant,
}

impl<W> Default for DirectReader<W> {
    fn default() -> Self {
        Self {
            queue: VecDeque::new(),
            ring: None,
            depth: READS_MAX,
            refused_at: None,
        }
    }
}

impl<W> std::fmt::Debug for DirectReader<W> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DirectReader")
            .field("queued", &self.queue.len())
            .finish_non_exhaustive()
    }
}

impl<W: Send + Sync + 'static> DirectReader<W> {
    /// Limits it to its share of the reads in flight, if this many threads have a reader. A submission waits while the
    /// device's queue is full, so all of them together must not fill it.
    pub fn share_among(&mut self, thread_count: usize) {
        self.depth = (READS_MAX / thread_count.max(1)).max(1);
    }

    /// Queues lookups, or passes them to other threads if they belong in the page cache.
    pub(crate) fn add(&mut self, tree: &Arc<Tree>, lookups: Vec<Lookup>, waiter: &Arc<W>) {
        // The rows of a long list wait for the last one, and only the page cache has room for that.
        if lookups.len() > self.depth || !tree.exceeds_page_cache() {
            return start_on_threads(tree, lookups, waiter);
        }
        self.queue.extend(lookups.into_iter().map(|lookup| Job {
            tree: Arc::downgrade(tree),
            lookup,
            arrived: Vec::new(),
            waiter: Arc::clone(waiter),
        }));
    }

    fn flight_count(&self) -> usize {
        self.ring.as_ref().map_or(0, |ring| ring.flight_count())
    }

    /// Whether no lookup is queued or waits for a direct read.
    #[inline]
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.flight_count() == 0
    }

    /// Takes the results of the reads that have ended. [`advance`](Self::advance) must follow.
    pub fn collect(&mut self) {
        let Some(ring) = self.ring.as_mut().filter(|ring| ring.flight_count() > 0) else {
            return;
        };
        let now = Instant::now();
        let mut failed = Vec::new();
        ring.collect(
            |Submitted {
                 mut job,
                 place,
                 since,
             },
             outcome| {
                match outcome.map(|bytes| place.decode(bytes)) {
                    Ok(Some(block)) => {
                        if let Some(tree) = job.tree.upgrade() {
                            tree.readers().note_direct(now.duration_since(since));
                        }
                        job.arrived.push(block);
                        self.queue.push_front(job);
                    }
                    Ok(None) => job.pass_on(None),
                    Err(error) => failed.push((job, error)),
                }
            },
        );
        for (job, error) in failed {
            self.fail(job, &error);
        }
    }

    /// Takes the queued lookups as far as they get without waiting, and returns the waiters that have no lookup left.
    ///
    /// `register` is called when the first direct read is due. Whenever its descriptor has an edge-triggered event, the
    /// caller must call [`collect`](Self::collect).
    pub fn advance(&mut self, register: impl Fn(BorrowedFd<'_>) -> io::Result<()>) -> Vec<W> {
        let mut finished = Vec::new();
        while !self.queue.is_empty() && self.flight_count() < self.depth {
            let since = Instant::now();
            let mut reads = Vec::new();
            while self.flight_count() + reads.len() < self.depth
                && let Some(job) = self.queue.pop_front()
            {
                match job.attempt() {
                    Ok(()) => finished.extend(Arc::into_inner(job.waiter)),
                    Err(Obstacle::Block(read, place)) if self.may_read(&job, since) => {
                        reads.push((read, Submitted { job, place, since }));
                    }
                    Err(Obstacle::Block(..)) => job.pass_on(None),
                    Err(Obstacle::Table(table)) => job.pass_on(Some(table)),
                }
            }
            self.submit(reads, &register);
        }
        finished
    }

    fn may_read(&self, job: &Job<W>, now: Instant) -> bool {
        let is_paused = self.refused_at.is_some_and(|at| now < at + RETRY_INTERVAL);
        !is_paused && job.arrived.len() < BLOCKS_MAX
    }

    fn submit(
        &mut self,
        reads: Vec<(Read, Submitted<W>)>,
        register: impl Fn(BorrowedFd<'_>) -> io::Result<()>,
    ) {
        if reads.is_empty() {
            return;
        }
        let create = || -> io::Result<_> {
            let ring = Ring::new()?;
            register(ring.signal())?;
            Ok(Box::new(ring))
        };
        match self.ring.take().map_or_else(create, Ok) {
            Ok(ring) => {
                for (refused, error) in self.ring.insert(ring).submit(reads) {
                    self.fail(refused.job, &error);
                }
            }
            Err(error) => {
                for (_, unsent) in reads {
                    self.pause(unsent.job, &error);
                }
            }
        }
    }

    fn fail(&mut self, job: Job<W>, error: &io::Error) {
        // The read would have had to wait, or this one block is unreadable.
        if matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::EIO)) {
            job.pass_on(None);
        } else {
            self.pause(job, error);
        }
    }

    fn pause(&mut self, job: Job<W>, error: &io::Error) {
        self.refused_at = Some(Instant::now());
        if let Some(tree) = job.tree.upgrade() {
            tree.readers().note_refusal(error);
        }
        job.pass_on(None);
    }
}

impl<W: Send + Sync + 'static> Job<W> {
    fn attempt(&self) -> Result<(), Obstacle> {
        let Some(tree) = self.tree.upgrade() else {
            return Ok(());
        };
        self.lookup.run_at_hand(&tree, &self.arrived)?;
        if self.arrived.is_empty() {
            tree.readers().count(Way::Cached, 1);
            tree.readers().note(Duration::ZERO);
        } else {
            tree.readers().count(Way::Direct, 1);
        }
        Ok(())
    }

    /// Leaves the lookup to another thread, which also prepares a table for later direct reads.
    fn pass_on(self, table: Option<TableId>) {
        let Some(tree) = self.tree.upgrade() else {
            return;
        };
        let readers = Arc::clone(tree.readers());
        readers.start(vec![Box::new(move || {
            if let Some(table) = table {
                tree.open_direct(table);
            }
            self.lookup.run(&tree);
            drop(self.waiter);
        })]);
    }
}

/// Runs lookups on the threads of the readers. Each holds the waiter until it has ended.
fn start_on_threads<W: Send + Sync + 'static>(
    tree: &Arc<Tree>,
    lookups: Vec<Lookup>,
    waiter: &Arc<W>,
) {
    let task = |lookup: Lookup| -> Task {
        let tree = Arc::clone(tree);
        let waiter = Arc::clone(waiter);
        Box::new(move || {
            lookup.run(&tree);
            drop(waiter);
        })
    };
    tree.readers()
        .start(lookups.into_iter().map(task).collect());
}

/// Runs lookups on the threads of the readers, and waits until all have ended.
pub(crate) fn await_on_threads(tree: &Arc<Tree>, lookups: Vec<Lookup>) {
    let (sender, ended) = mpsc::channel::<()>();
    start_on_threads(tree, lookups, &Arc::new(sender));
    ended.recv().ok();
}

#[cfg(test)]
mod tests;

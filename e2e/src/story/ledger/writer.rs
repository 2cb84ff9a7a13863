//! Threads that write continuously and record each reply.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use redis::Connection;
use tandem_support::tier;

use super::record::{Gap, Ledger};
use super::step::Step;
use crate::client::wait_for;
use crate::story::begin::timestamp;
use crate::story::instance::Instance;

const RECONNECT_PAUSE: Duration = Duration::from_millis(2);
/// The longest pause of writers while a story waits for them.
const AWAITED_PAUSE_MAX: Duration = Duration::from_millis(2);
const WAIT_MAX: Duration = Duration::from_mins(1);
const GAP_MIN: Duration = Duration::from_millis(20);
/// Number of errors that a writer records.
const FAILURES_MAX: usize = 8;

/// The write rate and timeout of writers.
#[derive(Debug, Clone, Copy)]
pub struct Pace {
    /// Pause between two writes of one writer.
    pub pause: Duration,
    /// How long an answer may take before the writer reconnects.
    pub timeout: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            pause: Duration::ZERO,
            timeout: Duration::from_secs(5),
        }
    }
}

#[derive(Debug, Default)]
struct Shared {
    is_over: AtomicBool,
    acknowledged: AtomicU64,
    /// The number of acknowledged writes that a story waits for.
    awaited: AtomicU64,
    /// The gaps of all writers. They are shared so that a wait that fails can show them.
    gaps: Mutex<Vec<Gap>>,
    last_error: Mutex<Option<String>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Shared {
    fn note_failure(&self, error: &dyn std::fmt::Display) {
        *lock(&self.last_error) = Some(format!("{} {error}", timestamp()));
    }

    fn pause(&self, pace: Pace) -> Duration {
        if self.acknowledged.load(Ordering::Relaxed) < self.awaited.load(Ordering::Relaxed) {
            pace.pause.min(AWAITED_PAUSE_MAX)
        } else {
            pace.pause
        }
    }
}

/// Running writers; they stop at drop.
#[derive(Debug)]
pub struct Writers {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Ledger>>,
}

impl Writers {
    /// Starts `count` writers to each of the instances. `name` must differ between writers that
    /// share data.
    pub fn start(name: &str, to: &[Instance], count: usize, pace: Pace) -> Self {
        let shared = Arc::new(Shared::default());
        let mut threads = Vec::new();
        for (target, instance) in to.iter().enumerate() {
            for writer in 0..count {
                let own = format!("{name}{target}w{writer}");
                let (instance, shared) = (*instance, Arc::clone(&shared));
                threads.push(std::thread::spawn(move || {
                    write(&own, instance, pace, &shared)
                }));
            }
        }
        Self { shared, threads }
    }

    /// Writes acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until this many more writes were acknowledged. Slow writers hurry meanwhile.
    ///
    /// Each write passes several processes, which takes a third of a second on a starved machine. So the timeout applies
    /// to the next acknowledgement, and only the thorough tier limits the time for all of them.
    pub fn wait_for_more(&self, count: u64) -> Result<()> {
        let begun = Instant::now();
        let mut acknowledged = self.acknowledged();
        let wanted = acknowledged + count;
        self.shared.awaited.fetch_max(wanted, Ordering::Relaxed);
        while acknowledged < wanted {
            let more = || Ok(Some(self.acknowledged()).filter(|now| *now > acknowledged));
            acknowledged = wait_for("another acknowledged write", WAIT_MAX, more)
                .with_context(|| self.describe(wanted))?;
        }
        tier::assert_within(begun.elapsed(), WAIT_MAX, &self.describe(wanted));
        Ok(())
    }

    fn describe(&self, wanted: u64) -> String {
        let acknowledged = self.acknowledged();
        let gaps = lock(&self.shared.gaps);
        let longest = gaps.iter().map(|gap| gap.length).max().unwrap_or_default();
        format!(
            "the wait for {wanted} writes, with {acknowledged} acknowledged, {} gaps of up to {longest:?}, and the last error {:?}",
            gaps.len(),
            lock(&self.shared.last_error),
        )
    }

    /// Stops the writers and returns their ledger.
    pub fn finish(mut self) -> Result<Ledger> {
        self.shared.is_over.store(true, Ordering::Relaxed);
        let mut ledger = Ledger::default();
        for thread in self.threads.drain(..) {
            ledger.merge(thread.join().map_err(|_| anyhow!("a writer panicked"))?);
        }
        ledger.gaps = std::mem::take(&mut lock(&self.shared.gaps));
        ledger.gaps.sort_by_key(|gap| gap.from);
        Ok(ledger)
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            thread.join().ok();
        }
    }
}

fn write(own: &str, instance: Instance, pace: Pace, shared: &Shared) -> Ledger {
    let mut ledger = Ledger::default();
    let mut last = Instant::now();
    let mut life = 0;
    while !shared.is_over.load(Ordering::Relaxed) {
        let connected = instance.connect_with(pace.timeout);
        let Ok(mut connection) = connected.inspect_err(|error| shared.note_failure(error)) else {
            std::thread::sleep(RECONNECT_PAUSE.max(pace.pause));
            continue;
        };
        let keys = format!("{own}c{life}:");
        life += 1;
        write_until_refused(&keys, &mut connection, pace, shared, &mut ledger, &mut last);
        std::thread::sleep(RECONNECT_PAUSE);
    }
    ledger
}

/// Writes on one connection until a write is not acknowledged.
fn write_until_refused(
    keys: &str,
    connection: &mut Connection,
    pace: Pace,
    shared: &Shared,
    ledger: &mut Ledger,
    last: &mut Instant,
) {
    let mut number = 0;
    while !shared.is_over.load(Ordering::Relaxed) {
        let step = Step::choose(keys, number, ledger);
        number += 1;
        if let Err(error) = step.run(connection) {
            shared.note_failure(&error);
            if ledger.failures.len() < FAILURES_MAX {
                ledger.failures.push(format!("{} {error}", timestamp()));
            }
            return step.unanswered(ledger);
        }
        step.done(ledger);
        shared.acknowledged.fetch_add(1, Ordering::Relaxed);
        let length = last.elapsed();
        if length >= GAP_MIN {
            lock(&shared.gaps).push(Gap {
                from: *last,
                length,
            });
        }
        *last = Instant::now();
        if !pace.pause.is_zero() {
            std::thread::sleep(shared.pause(pace));
        }
    }
}

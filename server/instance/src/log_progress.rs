//! Notifications about the progress of logs, for links, acks, `WAIT`, `WAITAOF`, and replies that
//! wait for a sync. A notification without listeners costs a fence and a load.

use crate::base::inbox::Inbox;
use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::sync::{Arc, OnceLock};
use tandem_lock::Mutex;
use tokio::sync::Notify;

/// Progress of the logs of an instance.
#[derive(Default)]
pub struct LogNotifier {
    /// Signalled when a log has grown.
    pub written: ProgressSignal,
    /// Signalled when a log has grown, or when a commit point or the lease has moved.
    pub readable: ProgressSignal,
    /// Signalled when receivers have sent acks.
    pub acknowledged: ProgressSignal,
    durable: ProgressSignal,
    /// The inboxes of the I/O threads.
    workers: Mutex<Vec<Arc<Inbox>>>,
    on_progress: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl std::fmt::Debug for LogNotifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogNotifier").finish_non_exhaustive()
    }
}

impl LogNotifier {
    /// Registers a function that is called whenever a log has become durable or committed. It wakes the threads
    /// with waiting replies. Can be set once.
    pub fn set_on_progress(&self, call: Box<dyn Fn() + Send + Sync>) {
        drop(self.on_progress.set(call));
    }

    /// Signals that a log has become durable.
    pub fn announce_durable(&self) {
        self.durable.announce();
        self.on_progress.get().inspect(|call| call());
    }

    /// Signals that a commit point or the lease has moved.
    pub fn announce_committed(&self) {
        self.on_progress.get().inspect(|call| call());
        self.readable.announce();
    }

    /// Like [`announce_committed`](Self::announce_committed), but wakes only the I/O threads that have waiting replies.
    pub fn announce_committed_if_awaited(&self) {
        // Has the fence that orders the commit point before the loads below.
        self.readable.announce();
        for inbox in self.workers.lock().iter() {
            if inbox.end_commit_wait() {
                inbox.wake();
            }
        }
    }

    /// Adds an I/O thread whose replies may wait for commit points.
    pub fn enrol_worker(&self, inbox: Arc<Inbox>) {
        self.workers.lock().push(inbox);
    }

    /// Resolves when `holds` returns true. It is called now and whenever a log has become durable.
    pub async fn until_durable(&self, holds: impl FnMut() -> bool) {
        self.durable.until(holds).await;
    }
}

/// A kind of progress that tasks can wait for.
#[derive(Debug, Default)]
pub struct ProgressSignal {
    sleepers: AtomicUsize,
    waits: AtomicUsize,
    notify: Notify,
}

/// Registration of a waiting task, until dropped.
struct Sleeper<'e>(&'e ProgressSignal);

impl Drop for Sleeper<'_> {
    fn drop(&mut self) {
        self.0.sleepers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl ProgressSignal {
    /// Wakes the waiting tasks. The progress must be visible before the call.
    #[inline]
    pub fn announce(&self) {
        // Orders the progress before the load. A waiting task registers before its last check. So
        // either the task sees the progress, or this thread sees the task.
        fence(Ordering::SeqCst);
        if self.sleepers.load(Ordering::Relaxed) > 0 {
            self.notify.notify_waiters();
        }
    }

    /// Returns how many tasks have begun to wait so far.
    pub fn waits(&self) -> usize {
        self.waits.load(Ordering::Relaxed)
    }

    /// Resolves when `holds` returns true. It is called now and after every signal.
    pub async fn until(&self, mut holds: impl FnMut() -> bool) {
        self.waits.fetch_add(1, Ordering::Relaxed);
        loop {
            let happened = self.notify.notified();
            tokio::pin!(happened);
            happened.as_mut().enable();
            self.sleepers.fetch_add(1, Ordering::Relaxed);
            let _sleeper = Sleeper(self);
            fence(Ordering::SeqCst);
            if holds() {
                return;
            }
            happened.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicU64;

    /// Checks that a task cannot miss progress that is made visible directly before the signal.
    #[test]
    fn no_wakeup_is_lost() {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .build()
            .expect("a runtime");
        let (event, progress) = (
            Arc::new(ProgressSignal::default()),
            Arc::new(AtomicU64::new(0)),
        );
        let (there, head) = (Arc::clone(&event), Arc::clone(&progress));
        let waiting = runtime.spawn(async move {
            for wanted in 1..=10_000 {
                there.until(|| head.load(Ordering::Acquire) >= wanted).await;
            }
        });
        for reached in 1..=10_000 {
            progress.store(reached, Ordering::Release);
            event.announce();
        }
        runtime.block_on(waiting).expect("sees all of it");
    }

    #[test]
    fn the_callback_runs_when_a_log_becomes_durable() {
        let (notifier, calls) = (LogNotifier::default(), Arc::new(AtomicU64::new(0)));
        let counter = Arc::clone(&calls);
        notifier.set_on_progress(Box::new(move || {
            counter.fetch_add(1, Ordering::Relaxed);
        }));
        notifier.announce_durable();
        assert_eq!(calls.load(Ordering::Relaxed), 1);
    }
}

//! Background threads, which run at a lower priority than those that serve clients.

use crate::optional_calls::OptionalCall;
use std::cell::Cell;
use std::time::{Duration, Instant};

/// Time for which a background thread runs before it yields its core.
const TURN: Duration = Duration::from_millis(1);

/// Nice increment of background threads. It is the same for all of them, to avoid priority inversion on locks. They
/// still get a quarter of a busy core, so they make progress.
const NICER: i32 = 5;
/// The highest nice value.
const NICEST: i32 = 19;

/// Lowers the priority of the calling thread permanently, since an unprivileged process cannot raise it again. Errors
/// are ignored.
pub fn lower_priority() {
    if OptionalCall::SetPriority.check().is_err() {
        return;
    }
    // The main thread is the reference, because a thread inherits the priority of the one that starts it.
    if let Ok(usual) = rustix::process::getpriority_process(Some(rustix::process::getpid())) {
        // On Linux, `None` refers to the calling thread.
        rustix::process::setpriority_process(None, (usual + NICER).min(NICEST)).ok();
    }
}

/// Runs `work` on a new low-priority thread and waits for it. For callers in a thread pool, whose priority must not
/// change.
pub fn run_at_low_priority<T: Send>(work: &(impl Fn() -> T + Sync)) -> T {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("tandem-behind".to_owned());
        let started = thread.spawn_scoped(scope, || {
            lower_priority();
            work()
        });
        match started {
            Ok(thread) => thread
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(_) => work(),
        }
    })
}

/// Yields to waiting threads, at most once per [`TURN`]. Call this often during long work, without holding a lock.
///
/// Otherwise they would wait for the next scheduler tick, which takes 4 to 10 ms. And a thread that waits for a lock
/// yields its core first, so it would only ever run when the lock is held again.
pub(crate) fn yield_core() {
    thread_local!(static SINCE: Cell<Instant> = Cell::new(Instant::now()));
    if SINCE.get().elapsed() >= TURN {
        std::thread::yield_now();
        SINCE.set(Instant::now());
    }
}

/// Drops a large value on a background thread.
pub fn free(large: impl Send + 'static) {
    let thread = std::thread::Builder::new().name("tandem-free".to_owned());
    // If no thread can be started, the value is dropped here.
    drop(thread.spawn(move || {
        lower_priority();
        drop(large);
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_calling_thread_loses_priority_and_its_children_lose_no_more() {
        let nice = || rustix::process::getpriority_process(None).expect("own priority");
        let before = nice();
        let lowered = std::thread::spawn(move || {
            lower_priority();
            run_at_low_priority(&nice)
        });
        let lowered = lowered.join().expect("the thread ends");
        assert_eq!(lowered, (before + NICER).min(NICEST));
        assert_eq!(nice(), before);
    }
}

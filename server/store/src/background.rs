//! Threads that step back behind those that serve clients, and what they free.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// How long a thread in the background keeps its core before it offers it to others.
const TURN: Duration = Duration::from_millis(1);

/// How much nicer than the process a thread in the background is: all of them alike, since one that
/// holds a lock must not wait for another. They still get a quarter of a core that is busy with
/// clients, so that their work ends.
const NICER: i32 = 5;
/// The nicest there is.
const NICEST: i32 = 19;

/// Makes the calling thread nicer, for as long as it lives: a process without privileges cannot take
/// that back. Where the system refuses, the thread goes on as it was.
pub fn step_back() {
    // Without a process named, Linux means the calling thread.
    if let Ok(now) = rustix::process::getpriority_process(None) {
        rustix::process::setpriority_process(None, (now + NICER).min(NICEST)).ok();
    }
}

/// Runs `work` on a thread that has stepped back, and waits for it. For threads of a pool, which must stay as they are.
pub fn behind_clients<T: Send>(work: &(impl Fn() -> T + Sync)) -> T {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("tandem-behind".to_owned());
        let started = thread.spawn_scoped(scope, || {
            step_back();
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

/// Lets waiting threads run, at most once per [`TURN`]. To be called often during long work, and without a lock.
///
/// The kernel would leave them waiting until one of its ticks, which are 4 to 10 ms apart. And a thread that waits for
/// a lock first yields its core, so it would only ever run while the lock is taken again.
pub(crate) fn give_way() {
    thread_local!(static SINCE: Cell<Instant> = Cell::new(Instant::now()));
    if SINCE.get().elapsed() >= TURN {
        std::thread::yield_now();
        SINCE.set(Instant::now());
    }
}

/// Frees something large while the caller goes on.
pub fn free(large: impl Send + 'static) {
    let thread = std::thread::Builder::new().name("tandem-free".to_owned());
    // Where no thread can be started, the caller frees it here.
    drop(thread.spawn(move || {
        step_back();
        drop(large);
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_calling_thread_steps_back() {
        let nice = || rustix::process::getpriority_process(None).expect("own priority");
        let before = nice();
        let behind = std::thread::spawn(move || {
            step_back();
            nice()
        });
        let behind = behind.join().expect("the thread ends");
        assert_eq!(behind, (before + NICER).min(NICEST));
        assert_eq!(nice(), before);
    }
}

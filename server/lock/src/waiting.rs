//! Lets a thread that runs asynchronous tasks pass them on before it waits long for a lock.
//!
//! A large write or a slow disk can hold a lock for seconds. If all threads of the runtime waited for it, the instance
//! would answer no other voter, and be replaced.

use std::cell::Cell;
use std::time::Duration;

/// Time after which a wait counts as long. Passing the tasks on costs more than most waits.
const LONG_WAIT: Duration = Duration::from_millis(5);

/// A function that runs a long wait on the calling thread.
pub type LongWait = fn(&mut dyn FnMut());

thread_local! {
    static RUN_LONG_WAIT: Cell<Option<LongWait>> = const { Cell::new(None) };
}

/// Makes the calling thread run its long waits for locks through this function.
pub fn set_long_wait(run: LongWait) {
    RUN_LONG_WAIT.set(Some(run));
}

/// Waits for a lock that another thread holds.
#[cold]
pub(crate) fn contended<G>(try_for: impl FnOnce(Duration) -> Option<G>, wait: impl Fn() -> G) -> G {
    let mut guard = None;
    if let Some(run) = RUN_LONG_WAIT.get() {
        guard = try_for(LONG_WAIT);
        if guard.is_none() {
            run(&mut || guard = Some(wait()));
        }
    }
    guard.unwrap_or_else(wait)
}

//! The Tokio runtime of links and jobs, with a shutdown that is safe for `block_in_place`.
//!
//! Tokio stops its timers when the last worker ends. A task in `block_in_place` is not on a worker, and would
//! panic at its next timer. One worker therefore stays until all other threads have ended.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tandem_instance::base::tasks::boxed;
use tokio::runtime::{Builder, Runtime};

const POLL_PERIOD: Duration = Duration::from_millis(1);

pub(crate) struct Executor {
    runtime: Runtime,
    threads: Arc<AtomicUsize>,
}

impl std::ops::Deref for Executor {
    type Target = Runtime;

    fn deref(&self) -> &Runtime {
        &self.runtime
    }
}

impl Executor {
    pub(crate) fn start() -> io::Result<Self> {
        let threads = Arc::new(AtomicUsize::new(0));
        let (started, stopped) = (Arc::clone(&threads), Arc::clone(&threads));
        let runtime = Builder::new_multi_thread()
            .worker_threads(2)
            // Each incoming session keeps a thread, and a shard has one per partition and remote cluster.
            .max_blocking_threads(8192)
            .thread_name("tandem-links")
            .on_thread_start(move || {
                started.fetch_add(1, Ordering::SeqCst);
                tandem_lock::set_long_wait(wait_off_worker);
            })
            .on_thread_stop(move || _ = stopped.fetch_sub(1, Ordering::SeqCst))
            .enable_all()
            .build()?;
        Ok(Self { runtime, threads })
    }

    /// Cancels all tasks, and waits for blocking ones until the timeout.
    pub(crate) fn stop(self, timeout: Duration) {
        let (Self { runtime, threads }, (begun, has_begun)) = (self, mpsc::channel::<()>());
        runtime.spawn(boxed(async move {
            drop(begun);
            while threads.load(Ordering::SeqCst) > 1 {
                std::thread::sleep(POLL_PERIOD);
            }
        }));
        _ = has_begun.recv_timeout(timeout);
        runtime.shutdown_timeout(timeout);
    }
}

fn wait_off_worker(wait: &mut dyn FnMut()) {
    tokio::task::block_in_place(wait);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_that_wait_for_a_lock_hold_up_no_other() {
        let executor = Executor::start().unwrap();
        let lock = Arc::new(tandem_lock::Mutex::<u32>::new(0));
        let held = lock.lock();
        for _ in 0..4 {
            let (begun, has_begun) = mpsc::channel();
            let lock = Arc::clone(&lock);
            executor.spawn(async move {
                begun.send(()).unwrap();
                *lock.lock() += 1;
            });
            has_begun.recv_timeout(Duration::from_secs(30)).unwrap();
        }
        drop(held);
        executor.stop(Duration::from_secs(30));
    }

    #[test]
    fn a_task_that_blocks_during_the_shutdown_can_still_use_a_timer() {
        let (executor, (step, steps)) = (Executor::start().unwrap(), mpsc::channel());
        executor.spawn(async move {
            tokio::task::block_in_place(|| {
                step.send("blocks").unwrap();
                std::thread::sleep(Duration::from_millis(100));
            });
            tokio::select! {
                biased;
                () = tokio::time::sleep(Duration::from_hours(1)) => {}
                () = async {} => step.send("continues").unwrap(),
            }
        });
        assert_eq!(steps.recv(), Ok("blocks"));
        executor.stop(Duration::from_secs(30));
        assert_eq!(steps.try_recv(), Ok("continues"));
    }
}

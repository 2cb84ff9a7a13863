//! The locks of the server: those of `parking_lot`, with a place in the [order] that prevents deadlocks.
//!
//! A build with debug assertions panics when a thread asks for a lock out of order, even if it would not have to wait.
//! So any test that runs a wrong path finds it, without the timing that a deadlock needs. Other builds check nothing.

mod guard;
mod held;
mod mutex;
pub mod order;
mod rw_lock;
mod waiting;

pub use guard::{Guard, MutexGuard, RwLockReadGuard, RwLockUpgradableReadGuard, RwLockWriteGuard};
pub use mutex::{Condvar, Mutex};
pub use rw_lock::RwLock;
pub use waiting::{LongWait, set_long_wait};

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    #[test]
    fn locks_are_taken_in_order_and_released_in_any() {
        let stripes = [0, 1].map(Mutex::<_, order::Stripe>::new);
        let identity = RwLock::<_, order::Identity>::new(2);
        let [first, second] = stripes.each_ref().map(Mutex::lock);
        let read = identity.read();
        assert_eq!([*first, *second, *read], [0, 1, 2]);
        drop(first);
        drop(read);
        assert_eq!(*stripes[0].lock(), 0);
    }

    #[test]
    #[should_panic(expected = "rank Stripe at server/lock/src/lib.rs")]
    fn an_earlier_lock_is_refused_although_it_is_free() {
        let stripe = Mutex::<(), order::Stripe>::default();
        let identity = RwLock::<(), order::Identity>::default();
        let _promoting = identity.write();
        drop(stripe.lock());
    }

    #[test]
    #[should_panic(expected = "out of order")]
    fn a_second_read_of_one_lock_is_refused() {
        let config = RwLock::<(), order::Config>::default();
        let _first = config.read();
        drop(config.read());
    }

    #[test]
    #[should_panic(expected = "out of order")]
    fn a_lock_that_was_tried_counts_as_held() {
        let [first, second] = [(); 2].map(Mutex::<()>::new);
        let _tried = first.try_lock();
        drop(second.lock());
    }

    #[test]
    fn an_earlier_lock_may_be_tried_or_taken_while_the_later_one_is_released() {
        let stripe = Mutex::<_, order::Stripe>::new(1);
        let commit = Mutex::<(), order::Commit>::default();
        let mut guard = commit.lock();
        assert!(stripe.try_lock().is_some());
        assert_eq!(MutexGuard::unlocked(&mut guard, || *stripe.lock()), 1);
    }
}

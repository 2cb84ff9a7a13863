//! A mutex with a place in the order, and its condition variable.

use std::marker::PhantomData;
use std::time::{Duration, Instant};

use parking_lot::WaitTimeoutResult;

use crate::guard::{Guard, MutexGuard};
use crate::held::Held;
use crate::order::{Inner, Rank};
use crate::waiting::contended;

/// A mutex of rank `R`.
#[derive(Debug)]
pub struct Mutex<T, R = Inner> {
    inner: parking_lot::Mutex<T>,
    rank: PhantomData<R>,
}

impl<T: Default, R: Rank> Default for Mutex<T, R> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T, R: Rank> Mutex<T, R> {
    /// Creates an unlocked mutex.
    pub const fn new(value: T) -> Self {
        Self {
            inner: parking_lot::Mutex::new(value),
            rank: PhantomData,
        }
    }

    /// Waits for the lock.
    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        let held = Held::awaited(R::PLACE);
        let lock = &self.inner;
        let wait = || contended(|limit| lock.try_lock_for(limit), || lock.lock());
        let inner = lock.try_lock().unwrap_or_else(wait);
        Guard { inner, held }
    }

    /// Takes the lock if it is free.
    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        Self::guard(self.inner.try_lock())
    }

    /// Waits for the lock for at most this long.
    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn try_lock_for(&self, timeout: Duration) -> Option<MutexGuard<'_, T>> {
        Self::guard(self.inner.try_lock_for(timeout))
    }

    /// Waits for the lock until at most this time.
    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn try_lock_until(&self, deadline: Instant) -> Option<MutexGuard<'_, T>> {
        Self::guard(self.inner.try_lock_until(deadline))
    }

    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    fn guard(tried: Option<parking_lot::MutexGuard<'_, T>>) -> Option<MutexGuard<'_, T>> {
        let inner = tried?;
        let held = Held::tried(R::PLACE);
        Some(Guard { inner, held })
    }

    /// Whether any thread holds the lock.
    #[inline]
    pub fn is_locked(&self) -> bool {
        self.inner.is_locked()
    }

    /// Returns the value without locking.
    pub fn get_mut(&mut self) -> &mut T {
        self.inner.get_mut()
    }
}

/// A condition variable for a [`Mutex`].
#[derive(Debug, Default)]
pub struct Condvar(parking_lot::Condvar);

impl Condvar {
    /// Creates one without waiters.
    pub const fn new() -> Self {
        Self(parking_lot::Condvar::new())
    }

    /// Wakes one waiter, and returns whether there was one.
    #[inline]
    pub fn notify_one(&self) -> bool {
        self.0.notify_one()
    }

    /// Wakes all waiters.
    #[inline]
    pub fn notify_all(&self) {
        self.0.notify_all();
    }

    /// Releases the lock until it is woken, or for at most `timeout`.
    pub fn wait_for<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        timeout: Duration,
    ) -> WaitTimeoutResult {
        guard.held.interrupt(|| {});
        self.0.wait_for(&mut guard.inner, timeout)
    }

    /// Releases the lock while `condition` holds, for at most `timeout`.
    pub fn wait_while_for<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        condition: impl FnMut(&mut T) -> bool,
        timeout: Duration,
    ) -> WaitTimeoutResult {
        guard.held.interrupt(|| {});
        self.0.wait_while_for(&mut guard.inner, condition, timeout)
    }
}

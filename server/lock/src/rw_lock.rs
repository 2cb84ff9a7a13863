//! A reader-writer lock with a place in the order.

use std::marker::PhantomData;

use crate::guard::{Guard, RwLockReadGuard, RwLockUpgradableReadGuard, RwLockWriteGuard};
use crate::held::Held;
use crate::order::{Inner, Rank};
use crate::waiting::contended;

/// A reader-writer lock of rank `R`.
#[derive(Debug)]
pub struct RwLock<T, R = Inner> {
    inner: parking_lot::RwLock<T>,
    rank: PhantomData<R>,
}

impl<T: Default, R: Rank> Default for RwLock<T, R> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T, R: Rank> RwLock<T, R> {
    /// Creates an unlocked lock.
    pub const fn new(value: T) -> Self {
        Self {
            inner: parking_lot::RwLock::new(value),
            rank: PhantomData,
        }
    }

    /// Waits until no thread writes or waits to write.
    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        let held = Held::awaited(R::PLACE);
        let lock = &self.inner;
        let wait = || contended(|limit| lock.try_read_for(limit), || lock.read());
        let inner = lock.try_read().unwrap_or_else(wait);
        Guard { inner, held }
    }

    /// Like [`read`](Self::read), but also excludes other callers of this method, so that the guard can be upgraded.
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn upgradable_read(&self) -> RwLockUpgradableReadGuard<'_, T> {
        let held = Held::awaited(R::PLACE);
        let lock = &self.inner;
        let wait = || {
            contended(
                |limit| lock.try_upgradable_read_for(limit),
                || lock.upgradable_read(),
            )
        };
        let inner = lock.try_upgradable_read().unwrap_or_else(wait);
        Guard { inner, held }
    }

    /// Waits until no other thread holds the lock.
    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        let held = Held::awaited(R::PLACE);
        let lock = &self.inner;
        let wait = || contended(|limit| lock.try_write_for(limit), || lock.write());
        let inner = lock.try_write().unwrap_or_else(wait);
        Guard { inner, held }
    }
}

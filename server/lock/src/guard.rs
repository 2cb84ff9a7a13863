//! The guards of all kinds of locks.

use std::ops::{Deref, DerefMut};

use crate::held::Held;

/// Holds a lock until it is dropped.
#[derive(Debug)]
#[must_use = "the lock is released at once"]
#[clippy::has_significant_drop]
pub struct Guard<G> {
    pub(crate) inner: G,
    pub(crate) held: Held,
}

/// The guard of a [`Mutex`](crate::Mutex).
pub type MutexGuard<'l, T> = Guard<parking_lot::MutexGuard<'l, T>>;
/// The guard of a reader of an [`RwLock`](crate::RwLock).
pub type RwLockReadGuard<'l, T> = Guard<parking_lot::RwLockReadGuard<'l, T>>;
/// The guard of its writer.
pub type RwLockWriteGuard<'l, T> = Guard<parking_lot::RwLockWriteGuard<'l, T>>;
/// The guard of the one reader that may become the writer.
pub type RwLockUpgradableReadGuard<'l, T> = Guard<parking_lot::RwLockUpgradableReadGuard<'l, T>>;

impl<G: Deref> Deref for Guard<G> {
    type Target = G::Target;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

impl<G: DerefMut> DerefMut for Guard<G> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.inner
    }
}

impl<T> MutexGuard<'_, T> {
    /// Releases the lock while `work` runs.
    #[inline]
    pub fn unlocked<U>(guard: &mut Self, work: impl FnOnce() -> U) -> U {
        let held = &mut guard.held;
        parking_lot::MutexGuard::unlocked(&mut guard.inner, || held.interrupt(work))
    }
}

impl<'l, T> RwLockUpgradableReadGuard<'l, T> {
    /// Waits for the other readers, and becomes the writer.
    pub fn upgrade(guard: Self) -> RwLockWriteGuard<'l, T> {
        let Self { inner, mut held } = guard;
        held.interrupt(|| {});
        let inner = parking_lot::RwLockUpgradableReadGuard::upgrade(inner);
        Guard { inner, held }
    }
}

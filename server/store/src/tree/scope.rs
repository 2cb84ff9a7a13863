//! The scope within which objects may be read, and which turns a failed page read into a `Result`.
//!
//! A large collection loads its leaves on demand, deep inside code that cannot fail. An unreadable leaf looks empty
//! there, so anything computed from the object is wrong. The loader records the error for the current thread, and
//! [`ReadScope::run`] returns it in place of the result:
//!
//! ```text
//! ReadScope::run(|scope| ─▶ Stripe::find(scope, ..) ─▶ &Object ─▶ merge, execute ─▶ value) ─▶ Ok(value)
//!                           Tree::load(scope, ..)                  └─ page fails ──────────▶ Err(error)
//! ```
//!
//! Every function that hands out an object takes a `&ReadScope`, and only `run` creates one. A borrowed object cannot
//! outlive the scope. An owned one can, to be moved into a stripe, so debug builds also check that every page is read
//! within a scope.

use super::error::TreeError;
use std::cell::Cell;
use std::marker::PhantomData;

thread_local! {
    /// Whether `FAILURE` is set. It has no destructor, so the check that every command makes is a single load.
    static HAS_FAILED: Cell<bool> = const { Cell::new(false) };
    /// The first failure in the innermost scope.
    static FAILURE: Cell<Option<Box<TreeError>>> = const { Cell::new(None) };
    /// Whether the objects are read without their stripe's lock.
    static IS_UNLOCKED: Cell<bool> = const { Cell::new(false) };
    /// Number of open scopes. Only debug builds count them.
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// Proof that a failed page read will be reported. Neither `Send` nor `Sync`, because failures are recorded by thread.
#[derive(Debug)]
pub(crate) struct ReadScope(PhantomData<*const ()>);

impl ReadScope {
    /// Runs `read` and returns its result, unless a page could not be read meanwhile. Scopes nest: a failure belongs
    /// to the innermost one.
    #[inline]
    pub(crate) fn run<T>(read: impl FnOnce(&Self) -> T) -> Result<T, TreeError> {
        let outer = take_failure();
        if cfg!(debug_assertions) {
            DEPTH.set(DEPTH.get() + 1);
        }
        let result = read(&Self(PhantomData));
        if cfg!(debug_assertions) {
            DEPTH.set(DEPTH.get() - 1);
        }
        let failure = take_failure();
        if let Some(outer) = outer {
            set_failure(outer);
        }
        failure.map_or(Ok(result), |error| Err(*error))
    }

    /// Like [`run`](Self::run), for objects whose stripe is not locked. A checkpoint may have removed their pages, so a
    /// missing one fails the read, but is no sign of damage.
    pub(crate) fn run_unlocked<T>(read: impl FnOnce(&Self) -> T) -> Result<T, TreeError> {
        let outer = IS_UNLOCKED.replace(true);
        let result = Self::run(read);
        IS_UNLOCKED.set(outer);
        result
    }

    /// Like [`run`](Self::run), for a function that can fail. A failed page read takes precedence, because it may
    /// have caused the other error.
    #[inline]
    pub(crate) fn try_run<T, E: From<TreeError>>(
        read: impl FnOnce(&Self) -> Result<T, E>,
    ) -> Result<T, E> {
        Self::run(read)?
    }
}

/// Whether this thread is within [`ReadScope::run_unlocked`].
pub(super) fn is_unlocked() -> bool {
    IS_UNLOCKED.get()
}

/// Hands the error of a page read to the innermost scope, and returns the page otherwise.
pub(super) fn report<T>(read: Result<T, TreeError>) -> Option<T> {
    debug_assert!(DEPTH.get() > 0, "a page was read outside a `ReadScope`");
    let fail = |error| set_failure(take_failure().unwrap_or_else(|| Box::new(error)));
    read.map_err(fail).ok()
}

#[inline]
fn take_failure() -> Option<Box<TreeError>> {
    HAS_FAILED.get().then(clear_failure).flatten()
}

#[cold]
fn clear_failure() -> Option<Box<TreeError>> {
    HAS_FAILED.set(false);
    FAILURE.take()
}

#[cold]
fn set_failure(error: Box<TreeError>) {
    HAS_FAILED.set(true);
    FAILURE.set(Some(error));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fail(verb: &'static str) {
        let error = TreeError {
            verb,
            directory: "tree".into(),
            source: std::io::Error::other("damaged").into(),
        };
        assert_eq!(report::<()>(Err(error)), None);
    }

    fn verb<T>(result: Result<T, TreeError>) -> Option<&'static str> {
        result.err().map(|error| error.verb)
    }

    #[test]
    fn a_scope_reports_its_first_failure_and_leaves_nothing_for_the_next() {
        let failed = ReadScope::run(|_| ["first", "second"].map(fail));
        assert_eq!(verb(failed), Some("first"));
        assert_eq!(verb(ReadScope::run(|_| ())), None);
    }

    #[test]
    fn a_failure_belongs_to_the_innermost_scope() {
        let outer = ReadScope::run(|_| {
            assert_eq!(verb(ReadScope::run(|_| fail("inner"))), Some("inner"));
            fail("outer");
            assert_eq!(verb(ReadScope::run(|_| ())), None);
            assert_eq!(verb(ReadScope::run(|_| fail("inner"))), Some("inner"));
        });
        assert_eq!(verb(outer), Some("outer"));
    }
}

//! The locks that the current thread holds. Without debug assertions, nothing is recorded.

#[cfg(debug_assertions)]
pub(crate) use checked::Held;
#[cfg(not(debug_assertions))]
pub(crate) use unchecked::Held;

#[cfg(debug_assertions)]
mod checked {
    use std::cell::RefCell;
    use std::panic::Location;

    use crate::order::Place;

    /// A lock, and the code that has taken it.
    #[derive(Debug, Clone, Copy)]
    struct Taken {
        place: Place,
        site: &'static Location<'static>,
    }

    impl Taken {
        fn is(self, other: Self) -> bool {
            self.place == other.place && std::ptr::eq(self.site, other.site)
        }

        fn allows(self, next: Place) -> bool {
            self.place < next || (self.place == next && next == Place::Stripe)
        }
    }

    thread_local! {
        /// With the number of such locks, since one statement may take thousands of stripes.
        static HELD: RefCell<Vec<(Taken, usize)>> = const { RefCell::new(Vec::new()) };
    }

    /// Runs `work` on the thread's list, unless the thread is ending.
    fn with_held(work: impl FnOnce(&mut Vec<(Taken, usize)>)) {
        HELD.try_with(|held| work(&mut held.borrow_mut())).ok();
    }

    /// The record of one lock, which ends when this is dropped.
    #[derive(Debug)]
    pub(crate) struct Held(Taken);

    impl Held {
        /// Records a lock for which the caller is about to wait.
        #[track_caller]
        pub(crate) fn awaited(place: Place) -> Self {
            let taken = Taken {
                place,
                site: Location::caller(),
            };
            check(taken);
            add(taken);
            Self(taken)
        }

        /// Records a lock that the caller has got without waiting for it indefinitely.
        #[track_caller]
        pub(crate) fn tried(place: Place) -> Self {
            let taken = Taken {
                place,
                site: Location::caller(),
            };
            add(taken);
            Self(taken)
        }

        /// Runs `work` without the lock, for which the caller then waits again.
        pub(crate) fn interrupt<U>(&mut self, work: impl FnOnce() -> U) -> U {
            remove(self.0);
            let result = work();
            check(self.0);
            add(self.0);
            result
        }
    }

    impl Drop for Held {
        fn drop(&mut self) {
            remove(self.0);
        }
    }

    fn check(next: Taken) {
        let mut obstacle = None;
        with_held(|held| obstacle = held.iter().find(|(it, _)| !it.allows(next.place)).copied());
        if let Some((held, _)) = obstacle {
            assert!(
                std::thread::panicking(),
                "the lock of rank {:?} at {} is out of order: the thread holds one of rank {:?} from {}",
                next.place,
                next.site,
                held.place,
                held.site,
            );
        }
    }

    fn add(taken: Taken) {
        with_held(|held| match held.iter_mut().find(|(it, _)| it.is(taken)) {
            Some((_, count)) => *count += 1,
            None => held.push((taken, 1)),
        });
    }

    fn remove(taken: Taken) {
        with_held(|held| {
            if let Some(at) = held.iter().position(|(it, _)| it.is(taken)) {
                held[at].1 -= 1;
                if held[at].1 == 0 {
                    held.swap_remove(at);
                }
            }
        });
    }
}

#[cfg(not(debug_assertions))]
mod unchecked {
    use crate::order::Place;

    #[derive(Debug)]
    pub(crate) struct Held;

    impl Held {
        #[inline]
        pub(crate) fn awaited(_: Place) -> Self {
            Self
        }

        #[inline]
        pub(crate) fn tried(_: Place) -> Self {
            Self
        }

        #[inline]
        pub(crate) fn interrupt<U>(&mut self, work: impl FnOnce() -> U) -> U {
            work()
        }
    }
}

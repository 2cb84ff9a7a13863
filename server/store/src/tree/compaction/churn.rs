//! Tells whether the collections of a tree are still being changed. Only then does their garbage gain by waiting.

use std::time::{Duration, Instant};

/// Number of new pages that count as a change.
const PAGES_MIN: u64 = if cfg!(test) { 100 } else { 1_000 };
/// The changes have ended after this many times their last interval, within these bounds.
const QUIET_INTERVALS: u32 = 3;
const QUIET_MIN: Duration = Duration::from_secs(if cfg!(test) { 120 } else { 5 });
const QUIET_MAX: Duration = Duration::from_mins(3);

/// The recent writes of pages.
#[derive(Debug, Default)]
pub(super) struct Churn {
    /// The count of pages at the last change, and its time.
    pages: u64,
    changed_at: Option<Instant>,
    quiet: Duration,
}

impl Churn {
    /// Takes the number of pages that were written so far. Returns whether more are to be expected.
    pub(super) fn goes_on(&mut self, pages: u64, now: Instant) -> bool {
        if pages >= self.pages + PAGES_MIN {
            let interval = self.changed_at.map_or(Duration::ZERO, |at| now - at);
            self.quiet = (QUIET_INTERVALS * interval).clamp(QUIET_MIN, QUIET_MAX);
            self.pages = pages;
            self.changed_at = Some(now);
        }
        self.changed_at.is_some_and(|at| now - at < self.quiet)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trickle_of_pages_does_not_prolong_the_changes() {
        let mut churn = Churn::default();
        let begun = Instant::now();
        assert!(!churn.goes_on(0, begun));
        assert!(churn.goes_on(PAGES_MIN, begun));
        assert!(churn.goes_on(PAGES_MIN + 1, begun + QUIET_MIN / 2));
        assert!(!churn.goes_on(PAGES_MIN + 2, begun + QUIET_MIN));
    }
}

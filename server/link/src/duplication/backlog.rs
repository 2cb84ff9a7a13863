//! The records that another cluster lacks when a session begins: whether sessions make progress with
//! them, and how many are replaced by a copy.

use crate::reservations::Place;

/// Sessions in a row without progress after which the fail mode `skip` gives up on the log.
const FAILURES_MAX: u32 = 10;

/// What the sending gateway remembers from one session to the next.
#[derive(Debug, Default)]
pub struct Backlog {
    /// Contents of the own database when progress was last seen.
    goal: Place,
    /// Number of its records that the other cluster lacked then.
    missing: u64,
    /// Sessions that have ended since.
    failures: u32,
    /// Records that were counted as skipped, or did not need to be.
    counted: Place,
}

impl Backlog {
    /// Records the contents of both databases at the beginning of a session.
    pub fn begin_session(&mut self, here: &Place, there: &Place) {
        if self.missing > 0 && there.lacks(&self.goal) == self.missing {
            self.failures = self.failures.saturating_add(1);
        } else {
            (self.goal, self.missing, self.failures) = (here.clone(), there.lacks(here), 0);
        }
    }

    /// Whether the last sessions have all ended without delivering a record.
    pub fn is_stuck(&self) -> bool {
        self.failures >= FAILURES_MAX
    }

    /// Returns the number of records that a copy replaces. A repeated copy counts only new ones.
    pub fn skip(&mut self, here: &Place, there: &Place) -> u64 {
        self.counted.join(there);
        let count = self.counted.lacks(here);
        self.counted.join(here);
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_merge::Origin;

    fn place(sequence: u64) -> Place {
        let origin = Origin {
            server_id: 1,
            epoch: 1,
            incarnation: 1,
        };
        Place::behind(origin, sequence)
    }

    fn is_stuck_after(sessions: u64, places: fn(u64) -> (u64, u64)) -> bool {
        let mut backlog = Backlog::default();
        for (here, there) in (1..=sessions).map(places) {
            backlog.begin_session(&place(here), &place(there));
        }
        backlog.is_stuck()
    }

    #[test]
    fn only_ten_failures_at_one_record_count_as_stuck() {
        assert!(is_stuck_after(11, |n| (5 + n, 5)));
        assert!(!is_stuck_after(10, |n| (5 + n, 5)));
        assert!(!is_stuck_after(50, |_| (5, 5)), "nothing is pending");
        assert!(!is_stuck_after(50, |n| (99, n / 9)), "slow progress");
    }

    #[test]
    fn a_record_is_counted_once() {
        let mut backlog = Backlog::default();
        let counts = [(9, 5), (11, 5), (30, 29)]
            .map(|(here, there)| backlog.skip(&place(here), &place(there)));
        assert_eq!(counts, [4, 2, 1]);
    }
}

//! The records that another cluster lacks when a session begins. Tracks whether sessions deliver any of them, and how
//! many a copy replaces.

use crate::reservations::Frontier;

/// Number of consecutive sessions without progress after which the fail mode `skip` tries a copy.
const FAILURES_MAX: u32 = 10;

/// State that the sending gateway keeps between sessions.
#[derive(Debug, Default)]
pub struct Backlog {
    /// Contents of the local database when the last session began.
    goal: Frontier,
    /// Number of its records that the other cluster lacked then; 0 once any of them has arrived.
    missing: u64,
    /// Number of consecutive sessions that have ended without delivering a record.
    failures: u32,
    /// Whether the last session has sent a full copy instead of the log.
    is_skipping: bool,
}

impl Backlog {
    /// Records the contents of both databases at the beginning of a session. Call [`Self::observe`] first.
    pub fn begin_session(&mut self, here: &Frontier, there: &Frontier) {
        self.failures = self.failures.saturating_add(u32::from(self.missing > 0));
        (self.goal, self.missing, self.is_skipping) = (here.clone(), there.lacks(here), false);
    }

    /// Notes that this session sends a full copy instead of the log.
    pub fn skip(&mut self) {
        self.is_skipping = true;
    }

    /// Records the contents of the other database. Returns the number of records that a full copy has just skipped.
    pub fn observe(&mut self, there: &Frontier) -> u64 {
        if there.lacks(&self.goal) >= self.missing {
            return 0;
        }
        self.failures = 0;
        u64::from(self.is_skipping) * std::mem::take(&mut self.missing)
    }

    /// Whether the last session has failed, and no record has arrived since.
    pub fn is_failing(&self) -> bool {
        self.failures > 0
    }

    /// Whether a copy should be tried. Copies alternate with the log, because a copy can fail where the log would
    /// succeed.
    pub fn wants_copy(&self) -> bool {
        self.failures >= FAILURES_MAX && self.failures.is_multiple_of(2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_merge::Origin;
    use tandem_proto::{Epoch, ServerId};

    fn frontier(sequence: u64) -> Frontier {
        let origin = Origin {
            server_id: ServerId(1),
            epoch: Epoch(1),
            incarnation: 1,
        };
        Frontier::up_to(origin, sequence)
    }

    /// Returns the sessions, out of 15, that try a copy.
    fn copies(sequences: fn(u64) -> (u64, u64)) -> Vec<u64> {
        let mut backlog = Backlog::default();
        let tries = |session: &u64| {
            let (here, there) = sequences(*session);
            backlog.observe(&frontier(there));
            backlog.begin_session(&frontier(here), &frontier(there));
            backlog.wants_copy()
        };
        (1..=15).filter(tries).collect()
    }

    #[test]
    fn after_ten_failures_at_one_record_a_copy_alternates_with_the_log() {
        assert_eq!(copies(|n| (5 + n, 5)), [11, 13, 15]);
        assert!(copies(|_| (5, 5)).is_empty(), "nothing is pending");
        assert!(copies(|n| (99, n / 9)).is_empty(), "slow progress");
    }

    #[test]
    fn records_count_as_skipped_once_and_only_if_the_copy_arrives() {
        for (is_last_a_copy, expected) in [(true, [0, 6, 0]), (false, [0; 3])] {
            let mut backlog = Backlog::default();
            backlog.begin_session(&frontier(9), &frontier(5));
            backlog.skip();
            backlog.begin_session(&frontier(11), &frontier(5));
            if is_last_a_copy {
                backlog.skip();
            }
            assert_eq!(
                [5, 11, 12].map(|there| backlog.observe(&frontier(there))),
                expected
            );
        }
    }
}

//! Decides when a group *rests*: its leader then counts only synced records, as with `appendfsync always`.
//!
//! Voters at rest can prove after a power loss that they have lost nothing. A single write costs one sync, and leaves
//! them at rest. Continued writes end it.

use tandem_store::Store;

/// Time without a new or uncommitted record after which a rest begins.
const IDLE_MS: u64 = 5_000;
/// Largest time between the commit of a record and the next record that ends it.
const BUSY_MS: u64 = 1_000;

/// The recent writes of a leader.
#[derive(Debug)]
pub struct Rest {
    /// A number that changes with every record.
    progress: u64,
    changed_ms: u64,
    is_resting: bool,
}

impl Rest {
    /// Begins to watch.
    pub fn new(now_ms: u64) -> Self {
        Self {
            progress: 0,
            changed_ms: now_ms,
            is_resting: false,
        }
    }

    /// Returns whether the group should rest now.
    pub fn review(&mut self, store: &Store, now_ms: u64) -> bool {
        let ends = store.opened().map(|it| it.last_record().0);
        let progress = ends.fold(0, u64::wrapping_add);
        let is_pending = store.opened().any(|it| it.committed() < it.last_record());
        self.observe(progress, is_pending, now_ms)
    }

    fn observe(&mut self, progress: u64, is_pending: bool, now_ms: u64) -> bool {
        let quiet_ms = now_ms.saturating_sub(self.changed_ms);
        if self.progress == progress && is_pending {
            // On a slow disk, the sync itself keeps the writes of a client apart. So does the end of a rest, which the
            // voters have to store.
            self.changed_ms = now_ms;
        } else if self.progress == progress {
            self.is_resting |= quiet_ms >= IDLE_MS;
        } else {
            self.is_resting &= quiet_ms > BUSY_MS;
            self.progress = progress;
            self.changed_ms = now_ms;
        }
        self.is_resting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_writes_leave_a_group_at_rest_and_continued_ones_do_not() {
        let mut rest = Rest::new(0);
        for (progress, now_ms, is_resting) in [
            (1, 1_000, false),
            (1, 5_999, false),
            (1, 6_000, true),
            (2, 7_000, true),
            (3, 9_000, true),
            (4, 9_050, false),
            (5, 12_000, false),
            (5, 17_000, true),
        ] {
            assert_eq!(
                rest.observe(progress, false, now_ms),
                is_resting,
                "{now_ms}"
            );
        }
    }

    #[test]
    fn a_write_that_waits_for_its_commit_is_no_idle_time() {
        let mut rest = Rest::new(0);
        assert!(!rest.observe(1, true, 1_000));
        assert!(!rest.observe(1, true, 9_000));
        assert!(!rest.observe(1, false, 13_999));
        assert!(rest.observe(1, false, 14_000));
    }

    #[test]
    fn a_write_that_follows_a_slow_one_at_once_ends_the_rest() {
        let mut rest = Rest::new(0);
        assert!(rest.observe(0, false, 5_000));
        assert!(rest.observe(1, true, 6_000));
        assert!(rest.observe(1, true, 7_450));
        assert!(!rest.observe(2, true, 7_500));
    }
}

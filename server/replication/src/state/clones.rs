//! Detects two processes with the same identity, which happens if a volume was copied.
//!
//! Each process has its own run id, and a restart never returns to an earlier one. If an instance
//! uses a run id again after another one, both processes are alive.
//!
//! ```text
//! hello of run 1 ─▶ hello of run 2: a restart, or a clone ─▶ hello of run 1: a clone
//! ```
//!
//! A process also begins a run when it discards data. Its hellos use different connections, so one can overtake
//! another. Such runs do not count as a restart.

use std::collections::{BTreeMap, BTreeSet};
use tandem_link::run::is_same_process;
use tandem_proto::InstanceId;

/// Largest number of remembered instances. Beyond it, all are forgotten.
const INSTANCES_MAX: usize = 1_024;
/// Largest number of previous run ids per instance.
const EARLIER_MAX: usize = 16;

/// The run ids that instances have used.
#[derive(Debug, Default)]
pub(crate) struct Runs(BTreeMap<InstanceId, Known>);

#[derive(Debug, Default)]
struct Known {
    last: u64,
    earlier: BTreeSet<u64>,
    clones: BTreeSet<u64>,
}

impl Runs {
    /// Records a hello and returns whether its sender is a clone that has to end. Of two processes,
    /// the one at the instance's address is kept; `dialled` is its run id.
    pub(crate) fn is_clone(
        &mut self,
        instance_id: &InstanceId,
        run: u64,
        dialled: Option<u64>,
    ) -> bool {
        if self.0.len() >= INSTANCES_MAX && !self.0.contains_key(instance_id) {
            self.0.clear();
        }
        let known = self.0.entry(instance_id.clone()).or_default();
        if known.clones.contains(&run) {
            return true;
        }
        if known.earlier.remove(&run) {
            let other = if dialled == Some(run) {
                known.last
            } else {
                run
            };
            known.clones.insert(other);
            if other == run {
                return true;
            }
        } else if known.last != 0 && !is_same_process(known.last, run) {
            if known.earlier.len() >= EARLIER_MAX {
                known.earlier.clear();
            }
            known.earlier.insert(known.last);
        }
        known.last = run;
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_link::{Endpoint, ReservationTable};

    #[test]
    fn a_late_hello_from_before_a_discard_is_not_a_clone() {
        let endpoint = Endpoint::new(1, ReservationTable::default(), 1);
        let before = endpoint.run();
        endpoint.begin_run();
        let after = endpoint.run();
        let mut runs = Runs::default();
        for run in [before, after, before, after] {
            assert!(!runs.is_clone(&"a".into(), run, Some(before)), "{run}");
        }
        assert!(
            !runs.is_clone(&"a".into(), 2, Some(after)),
            "it may be a restart"
        );
        assert!(!runs.is_clone(&"a".into(), after, Some(after)));
        assert!(
            runs.is_clone(&"a".into(), 2, Some(after)),
            "another process"
        );
    }

    #[test]
    fn a_restart_is_not_a_clone() {
        let mut runs = Runs::default();
        for run in [1, 1, 2, 3, 3, 4] {
            assert!(!runs.is_clone(&"a".into(), run, None), "{run}");
        }
        assert!(!runs.is_clone(&"b".into(), 1, None), "another instance");
    }

    #[test]
    fn of_two_live_processes_the_undialled_one_is_the_clone() {
        let mut runs = Runs::default();
        assert!(!runs.is_clone(&"a".into(), 1, Some(1)));
        assert!(
            !runs.is_clone(&"a".into(), 2, Some(1)),
            "it may be a restart"
        );
        assert!(
            !runs.is_clone(&"a".into(), 1, Some(1)),
            "this one is dialled"
        );
        assert!(runs.is_clone(&"a".into(), 2, Some(1)));
        assert!(runs.is_clone(&"a".into(), 2, None), "for good");
        assert!(!runs.is_clone(&"a".into(), 1, Some(1)));
    }
}

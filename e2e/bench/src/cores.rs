//! CPU affinity: the load generator runs on the last core, and the servers on all others. Both servers get the same
//! cores, and neither competes with the load generator.

use std::sync::LazyLock;

use anyhow::{Context, Result};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// The kind of process that is pinned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The load generator, which is this program.
    Load,
    /// A server. It inherits the affinity of the thread that starts it.
    Server,
}

/// The cores that this program may use, in order.
static GIVEN: LazyLock<Vec<usize>> = LazyLock::new(|| {
    let given = sched_getaffinity(None).unwrap_or_default();
    (0..CpuSet::MAX_CPU)
        .filter(|core| given.is_set(*core))
        .collect()
});

/// Pins this thread, and the threads and processes that it starts later, to the cores of `side`. Does nothing on a
/// single core.
pub fn keep_to(side: Side) -> Result<()> {
    let Some((last, others)) = GIVEN.split_last().filter(|(_, rest)| !rest.is_empty()) else {
        return Ok(());
    };
    let mut cores = CpuSet::new();
    match side {
        Side::Load => cores.set(*last),
        Side::Server => others.iter().for_each(|core| cores.set(*core)),
    }
    sched_setaffinity(None, &cores).context("failed to choose processor cores")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs two cores"]
    fn sides_share_no_core() {
        assert!(GIVEN.len() >= 2, "this process may use only one core");
        let cores_of = |side| {
            keep_to(side).unwrap();
            let set = sched_getaffinity(None).unwrap();
            GIVEN.iter().filter(|core| set.is_set(**core)).count()
        };
        assert_eq!(cores_of(Side::Load), 1);
        assert_eq!(cores_of(Side::Server), GIVEN.len() - 1);
    }
}

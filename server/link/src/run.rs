//! Run ids, which tell the processes of one instance apart.

/// Difference between consecutive run ids of a process. Other instances rely on it.
pub(crate) const RUN_STEP: u64 = 0x9e37_79b9_7f4a_7c15;
/// Largest number of steps between two runs that count as those of one process.
const RUN_STEPS_MAX: u64 = 1_024;

/// Whether two run ids belong to one process. Those of different processes are a random distance apart.
pub fn is_same_process(run: u64, other: u64) -> bool {
    let distances = [run.wrapping_sub(other), other.wrapping_sub(run)];
    (0..=RUN_STEPS_MAX).any(|steps| distances.contains(&RUN_STEP.wrapping_mul(steps)))
}

//! The numbers of threads that execute commands, and that apply a primary's records.

use super::memory;
use tandem_config::Config;

/// Number of I/O threads whose buffers fit into the memory that is planned beside the budget.
pub const PLANNED_THREADS: usize = 4;
/// Part of the budget for each further thread. Its memory then fits into the margin that is planned for that part.
const BUDGET_BYTES_PER_THREAD: u64 = 256 << 20;
/// Largest default. With more, the writes to one database would mostly wait for its log.
const DEFAULT_THREADS_MAX: usize = 16;

/// Returns the number of cores that the affinity and the control group of this process allow.
fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Returns the number of I/O threads.
pub fn io_threads(config: &Config) -> usize {
    match config.io_threads {
        0 => default_threads(cores(), memory::total_bytes(config.maxmemory)),
        count => count,
    }
}

/// Returns the number of threads on which a replica applies a large batch. Its primary has as many to accept writes.
pub fn applying_threads(config: &Config) -> usize {
    io_threads(config).min(cores())
}

/// Leaves half of the cores to the kernel's network stack, links, checkpoints and compaction.
fn default_threads(cores: usize, budget_bytes: u64) -> usize {
    let affordable = PLANNED_THREADS.max((budget_bytes / BUDGET_BYTES_PER_THREAD) as usize);
    cores.div_ceil(2).min(affordable).min(DEFAULT_THREADS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_grows_with_the_cores_as_far_as_the_budget_allows() {
        let by_cores = [1, 2, 3, 8, 16, 32, 64].map(|cores| default_threads(cores, 64 << 30));
        assert_eq!(by_cores, [1, 1, 2, 4, 8, 16, 16]);
        let by_budget = [16, 1_024, 2_048, 4_096].map(|mib| default_threads(64, mib << 20));
        assert_eq!(by_budget, [4, 4, 8, 16]);
    }
}

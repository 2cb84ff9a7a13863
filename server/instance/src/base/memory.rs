//! The available memory, and how the budget is divided.

mod cgroup;
mod pressure;

pub(crate) use pressure::{Debt, Pressure};

use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use tandem_lock::RwLock;
use tandem_merge::record::RECORD_BYTES_MAX;
use tandem_store::loading::LoadLimits;

const MACHINE_FILE: &str = "/proc/meminfo";

/// Memory that this process may use.
#[derive(Debug, Clone)]
pub struct Available {
    pub bytes: u64,
    /// File with this value: the memory of the machine, or the limit of a control group.
    pub file: PathBuf,
}

static AVAILABLE: LazyLock<RwLock<Available>> = LazyLock::new(|| RwLock::new(read_available()));

fn read_available() -> Available {
    let read = |path: &Path| std::fs::read_to_string(path).ok();
    let bytes = machine_bytes();
    match cgroup::limit(&read).filter(|limit| limit.bytes < bytes) {
        Some(limit) => Available {
            bytes: limit.bytes,
            file: limit.file,
        },
        None => Available {
            bytes,
            file: MACHINE_FILE.into(),
        },
    }
}

/// Reads the limit again. It changes when a container is resized in place.
pub fn refresh_available() {
    let found = read_available();
    let mut known = AVAILABLE.write();
    // Without free file descriptors nothing can be read, which must not look like a removed limit.
    if found.file != Path::new(MACHINE_FILE) {
        *known = found;
    }
}

/// Returns the memory that this process may use.
pub fn available() -> Available {
    AVAILABLE.read().clone()
}

/// Returns the memory of the machine in bytes.
pub fn machine_bytes() -> u64 {
    let text = std::fs::read_to_string(MACHINE_FILE).unwrap_or_default();
    let kib = text
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))
        .and_then(|rest| rest.trim().trim_end_matches(" kB").parse::<u64>().ok());
    kib.map_or(4 << 30, |kib| kib << 10)
}

/// Returns the resident set size of this process; 0 if /proc is not available.
pub fn resident_bytes() -> u64 {
    Resident::read().total_bytes
}

/// The resident memory of this process.
#[derive(Debug, Clone, Copy)]
pub struct Resident {
    pub total_bytes: u64,
    /// The part that no file backs. The rest is code, whose size depends on the build and on the kernel.
    pub anonymous_bytes: u64,
}

impl Resident {
    /// Returns zeros if /proc is not available.
    pub fn read() -> Self {
        let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
        let bytes = |field: usize| {
            let pages = statm.split_whitespace().nth(field);
            let pages = pages.and_then(|pages| pages.parse::<u64>().ok());
            pages.unwrap_or(0) * rustix::param::page_size() as u64
        };
        let total_bytes = bytes(1);
        Self {
            total_bytes,
            anonymous_bytes: total_bytes.saturating_sub(bytes(2)),
        }
    }
}

/// Returns the total memory budget: `maxmemory`, or by default half of the available memory.
pub fn total_bytes(maxmemory: u64) -> u64 {
    if maxmemory == 0 {
        AVAILABLE.read().bytes / 2
    } else {
        maxmemory
    }
}

/// Disables or enables transparent huge pages. The command that first touches one waits until the kernel has found and
/// cleared 2 MiB, and all of it is resident as soon as a part is used.
pub fn disable_huge_pages(is_disabled: bool) {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(is_disabled) {
        tracing::debug!(%error, is_disabled, "failed to configure huge pages");
    }
}

/// Returns the limit for the request or the waiting replies of a client: half of the budget, but
/// enough for the largest value if the memory can hold that.
pub fn client_bytes(total: u64) -> u64 {
    const LARGEST_VALUE: u64 = RECORD_BYTES_MAX as u64 + (16 << 20);
    (total / 2).max(LARGEST_VALUE.min(AVAILABLE.read().bytes / 3))
}

/// Returns the largest number of arguments of a command.
pub fn arguments_max() -> usize {
    (AVAILABLE.read().bytes / 256).clamp(1 << 20, i32::MAX as u64) as usize
}

/// Returns the limit for each of: the keys that a client watches, those that it waits for, the prefixes that it tracks,
/// and the tracked keys of all clients.
pub fn name_bytes_max() -> usize {
    (AVAILABLE.read().bytes / 16) as usize
}

/// Returns how much may be loaded from the disk, if `unused` bytes of the budget are free. A command needs about twice
/// that again for its reply, beside a full budget.
pub fn load_limits(total: u64, unused: u64) -> LoadLimits {
    let available = AVAILABLE.read().bytes;
    LoadLimits {
        key_bytes: (available / 3) as usize,
        keys_bytes: (available / 6).min(total.max(RECORD_BYTES_MAX as u64)) as usize,
        // A buffer that grows is in memory twice, beside what the command loads.
        reply_bytes: (free_bytes() / 4).max(available as usize / 32),
        room_bytes: (unused + total / 8) as usize,
    }
}

/// Returns how much more a command may take now. An eighth of the memory is left for code, the kernel and the disk.
pub fn free_bytes() -> usize {
    let taken = Resident::read().anonymous_bytes;
    (AVAILABLE.read().bytes / 8 * 7).saturating_sub(taken) as usize
}

/// Returns the limit for each of: the loaded scripts, the scripts of `EVAL`, the libraries of functions, and the users.
/// Those that are stored are in memory several times, and a shard receives each kind in one record.
pub fn definition_bytes_max() -> usize {
    (AVAILABLE.read().bytes as usize / 16).min(RECORD_BYTES_MAX / 4 * 3)
}

/// Returns the size of the block cache.
pub fn cache_bytes(total: u64) -> u64 {
    let least = (total / 2).clamp(1 << 20, 8 << 20);
    (total / 8).max(least)
}

/// Returns the limit for objects in memory: the budget without the block cache and without an
/// eighth for allocator overhead and compactions.
pub(crate) fn object_bytes(total: u64) -> u64 {
    total.saturating_sub(cache_bytes(total) + total / 8)
}

/// Returns the part of `object_bytes` that the filters of the tables may take.
pub fn filter_bytes_max(total: u64) -> u64 {
    object_bytes(total) / 3
}

/// Returns the part of `object_bytes` that filters of this size leave.
pub fn beside_filters(total: u64, filter_bytes: u64) -> u64 {
    object_bytes(total) - filter_bytes.min(filter_bytes_max(total))
}

/// Returns the size at which unloading stops. It is lower than the `usual` one while the process
/// exceeds its budget: unloaded objects leave gaps that objects of other sizes cannot use until
/// neighbouring objects are unloaded, too.
pub fn unload_target(total: u64, usual: u64, anonymous_bytes: u64) -> u64 {
    let above = |limit: u64| anonymous_bytes.saturating_sub(limit);
    let excess = above(total + total / 16) + 4 * above(total + total / 16 * 3);
    usual - excess.min(usual / 8 * 7)
}

/// Returns how many bytes of modified objects a full resync may buffer before it writes them to its side tree.
pub fn side_bytes(total: u64) -> usize {
    (total / 8).clamp(4 << 20, 64 << 20) as usize
}

/// Returns the number of bytes that a link may have received and not yet applied. A larger frame passes alone.
pub fn queue_bytes(total: u64) -> usize {
    (total / 32).clamp(1 << 20, 64 << 20) as usize
}

/// Returns the processor time in system and user mode; 0 if /proc is not available.
pub fn cpu_seconds() -> (f64, f64) {
    /// Clock ticks per second in /proc, which is a constant on Linux.
    const TICKS: f64 = 100.0;
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The process name, in parentheses, may contain spaces.
    let fields = stat.rsplit(')').next().unwrap_or_default();
    let mut ticks = fields
        .split_whitespace()
        .skip(11)
        .map(|field| field.parse::<f64>().unwrap_or(0.0));
    let user = ticks.next().unwrap_or(0.0);
    (ticks.next().unwrap_or(0.0) / TICKS, user / TICKS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_block_cache_grows_with_the_budget() {
        assert_eq!(cache_bytes(512 * MIB), 64 * MIB);
        assert_eq!(cache_bytes(64 << 30), 8 << 30);
    }

    #[test]
    fn a_small_budget_leaves_room_for_objects() {
        assert_eq!(object_bytes(8 * MIB), 3 * MIB);
        assert_eq!(object_bytes(16 * MIB), 6 * MIB);
    }

    #[test]
    fn more_is_unloaded_the_larger_the_process_is() {
        let total = 800 * MIB;
        let target =
            |anonymous: u64| unload_target(total, object_bytes(total), anonymous * MIB) / MIB;
        assert_eq!(object_bytes(total), 600 * MIB);
        assert_eq!(target(0), 600);
        assert_eq!(target(850), 600);
        assert_eq!(target(950), 500);
        assert_eq!(target(1_000), 250);
        assert_eq!(target(3_000), 75, "never everything");
        assert_eq!(unload_target(0, 0, 100 * MIB), 0);
    }
}

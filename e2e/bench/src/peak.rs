//! The peak memory usage of a process, from `/proc`.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tandem_e2e::usage::memory_bytes;

/// Interval between samples of the child processes. Sampling takes the memory lock of the process.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// The peak resident memory of a process and its children since [`Self::watch`].
#[derive(Debug)]
pub struct PeakMemory {
    pid: u32,
    with_children_bytes: u64,
    looked: Option<Instant>,
}

impl PeakMemory {
    /// Starts from the current usage: writing `5` resets the kernel's high-water mark (proc(5)).
    pub fn watch(pid: u32) -> Result<Self> {
        let path = format!("/proc/{pid}/clear_refs");
        std::fs::write(&path, "5").with_context(|| format!("failed to write {path}"))?;
        Ok(Self {
            pid,
            with_children_bytes: 0,
            looked: None,
        })
    }

    /// Samples the children, which share pages with the process (Redis forks for a full resync). Call it often; it
    /// samples at most ten times per second.
    pub fn look(&mut self) {
        if self
            .looked
            .is_some_and(|looked| looked.elapsed() < LOOK_INTERVAL)
        {
            return;
        }
        self.looked = Some(Instant::now());
        let path = format!("/proc/{pid}/task/{pid}/children", pid = self.pid);
        let children = std::fs::read_to_string(path).unwrap_or_default();
        let children: Vec<u32> = children
            .split_whitespace()
            .filter_map(|word| word.parse().ok())
            .collect();
        if children.is_empty() {
            return;
        }
        let all = children.into_iter().chain([self.pid]);
        // A child may have exited in the meantime.
        let shares = all.filter_map(|pid| memory_bytes(pid, "smaps_rollup", "Pss").ok());
        self.with_children_bytes = self.with_children_bytes.max(shares.sum());
    }

    /// Returns the peak.
    pub fn bytes(&self) -> Result<u64> {
        let own = memory_bytes(self.pid, "status", "VmHWM")?;
        Ok(own.max(self.with_children_bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_e2e::usage::resident_bytes;

    #[test]
    fn peak_remains_after_memory_is_freed() {
        let pid = std::process::id();
        let peak = PeakMemory::watch(pid).unwrap();
        let before = resident_bytes(pid).unwrap();
        let pages = vec![1_u8; 64 << 20];
        assert!(pages.iter().all(|&byte| byte == 1));
        drop(pages);
        assert!(peak.bytes().unwrap() >= before + (32 << 20));
    }
}

//! CPU and memory usage of a process, from `/proc`.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// Ticks per second in `/proc/PID/stat`: `USER_HZ`, which is 100 on all supported platforms (proc(5)).
const TICKS_PER_SECOND: f64 = 100.0;
/// Interval between samples of the child processes. Sampling takes the memory lock of the process.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the CPU seconds of a process, including those of threads that have exited.
pub fn cpu_seconds(pid: u32) -> Result<f64> {
    let path = format!("/proc/{pid}/stat");
    let text = std::fs::read_to_string(&path).with_context(|| format!("failed to read {path}"))?;
    // The name in parentheses may hold anything; user and system time are fields 14 and 15.
    let after_name = text.rsplit_once(')').map_or("", |parts| parts.1);
    let ticks: Vec<f64> = after_name
        .split_whitespace()
        .skip(11)
        .take(2)
        .filter_map(|word| word.parse().ok())
        .collect();
    Ok(ticks.iter().sum::<f64>() / TICKS_PER_SECOND)
}

/// Returns the bytes that a process has caused to be written to disks.
pub fn written_bytes(pid: u32) -> Result<u64> {
    field(&format!("/proc/{pid}/io"), "write_bytes")
}

/// Returns the resident memory of a process in bytes.
pub fn resident_bytes(pid: u32) -> Result<u64> {
    kib_field(&format!("/proc/{pid}/status"), "VmRSS")
}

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
        let shares =
            all.filter_map(|pid| kib_field(&format!("/proc/{pid}/smaps_rollup"), "Pss").ok());
        self.with_children_bytes = self.with_children_bytes.max(shares.sum());
    }

    /// Returns the peak.
    pub fn bytes(&self) -> Result<u64> {
        let own = kib_field(&format!("/proc/{}/status", self.pid), "VmHWM")?;
        Ok(own.max(self.with_children_bytes))
    }
}

fn kib_field(path: &str, name: &str) -> Result<u64> {
    Ok(field(path, name)? << 10)
}

fn field(path: &str, field: &str) -> Result<u64> {
    let text = std::fs::read_to_string(path).with_context(|| format!("failed to read {path}"))?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    let number = line.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    number.with_context(|| format!("no `{field}` in {path}"))
}

#[cfg(test)]
mod tests {
    use super::*;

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

    #[test]
    fn cpu_time_is_that_of_the_process() {
        let start = Instant::now();
        let mut sum = 0_u64;
        while start.elapsed() < Duration::from_millis(100) {
            sum = std::hint::black_box(sum.wrapping_add(1));
        }
        assert!(cpu_seconds(std::process::id()).unwrap() > 0.0);
    }
}

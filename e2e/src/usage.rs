//! CPU, memory and disk usage of a process, from `/proc`.

use anyhow::{Context, Result};

/// Ticks per second in `/proc/PID/stat`: `USER_HZ`, which is 100 on all supported platforms (proc(5)).
const TICKS_PER_SECOND: f64 = 100.0;

/// Returns the CPU seconds of a process, including those of threads that have exited.
pub fn cpu_seconds(pid: u32) -> Result<f64> {
    let text = read(pid, "stat")?;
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
    field(pid, "io", "write_bytes")
}

/// Returns the bytes that a process has read from files, including those in the page cache.
pub fn read_bytes(pid: u32) -> Result<u64> {
    field(pid, "io", "rchar")
}

/// Returns the resident memory of a process in bytes.
pub fn resident_bytes(pid: u32) -> Result<u64> {
    memory_bytes(pid, "status", "VmRSS")
}

/// Returns a field of `/proc/PID/FILE` that is given in KiB, in bytes.
pub fn memory_bytes(pid: u32, file: &str, name: &str) -> Result<u64> {
    Ok(field(pid, file, name)? << 10)
}

fn field(pid: u32, file: &str, name: &str) -> Result<u64> {
    let text = read(pid, file)?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let number = line.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    number.with_context(|| format!("no `{name}` in /proc/{pid}/{file}"))
}

fn read(pid: u32, file: &str) -> Result<String> {
    let path = format!("/proc/{pid}/{file}");
    std::fs::read_to_string(&path).with_context(|| format!("failed to read {path}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, Instant};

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

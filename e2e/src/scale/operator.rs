//! Runs the operator as a local process, and measures its resource usage.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::process::{ScratchDirectory, ServerProcess};
use crate::story::{binary, ports};
use crate::usage::{cpu_seconds, memory_bytes};

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(5);

/// A running operator, which is killed on drop.
#[derive(Debug)]
pub struct Operator {
    process: ServerProcess,
    begun: Instant,
    metrics: SocketAddr,
    anonymous_peak: Cell<u64>,
    _directory: ScratchDirectory,
}

/// Resource usage of an operator since its start.
#[derive(Debug, Clone, Copy)]
pub struct Use {
    /// Number of requests to the API server, except watches.
    pub calls: u64,
    /// Number of watches started.
    pub watches: u64,
    /// Number of reconciles of all resources.
    pub rounds: u64,
    /// Resources that are ready.
    pub ready: u64,
    /// Seconds of processor time.
    pub processor: f64,
    /// Resident memory.
    pub memory: Memory,
    /// Time of the measurement.
    pub at: Instant,
}

/// Resident memory of a process in bytes.
#[derive(Debug, Clone, Copy)]
pub struct Memory {
    /// Heap and stacks, which the kernel cannot reclaim.
    pub anonymous: u64,
    /// Pages of the binary, which the kernel reclaims before it kills a container.
    pub file: u64,
    /// Highest sample of `anonymous` so far. The kernel records only the peak of the sum.
    pub anonymous_peak: u64,
}

impl std::fmt::Display for Memory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [now, peak, file] =
            [self.anonymous, self.anonymous_peak, self.file].map(|bytes| bytes.div_ceil(1 << 20));
        write!(
            f,
            "{now} MiB anonymous (peak {peak}), {file} MiB file-backed"
        )
    }
}

impl Operator {
    /// Starts an operator for `namespace`, with the default kubeconfig unless one is given. Leader election is off,
    /// because a slow API server would make the operator lose its lease and exit.
    pub fn start(kubeconfig: Option<&Path>, namespace: &str) -> Result<Self> {
        let directory = ScratchDirectory::new(None)?;
        let port = ports::free()?;
        let metrics = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let mut command = Command::new(binary::path()?);
        command
            .args(["operator", "--namespace", namespace])
            .args(["--leader-elect", "false"])
            .args(["--metrics-address", &metrics.to_string()]);
        if let Some(kubeconfig) = kubeconfig {
            command.env("KUBECONFIG", kubeconfig);
        }
        let begun = Instant::now();
        let process = ServerProcess::spawn(&mut command, &directory.path().join("log"))?;
        Ok(Self {
            process,
            begun,
            metrics,
            anonymous_peak: Cell::new(0),
            _directory: directory,
        })
    }

    /// Returns the time at which it was started.
    pub fn begun(&self) -> Instant {
        self.begun
    }

    /// Returns the last lines of its log.
    pub fn log(&self) -> String {
        self.process.last_output()
    }

    /// Stops it gracefully, so that the next operator need not wait for its lease.
    pub fn end(mut self) -> Result<()> {
        self.process.signal(rustix::process::Signal::TERM)?;
        self.process.wait()?;
        Ok(())
    }

    /// Returns its exit status and last log lines if it has exited.
    pub fn ended(&mut self) -> Option<String> {
        let status = self.process.ended()?;
        Some(format!("{status}: {}", self.log()))
    }

    /// Returns its resource usage.
    pub fn usage(&self) -> Result<Use> {
        let text = self.scrape()?;
        let sums = sums(&text);
        let sum = |name: &str| sums.get(name).copied().unwrap_or(0.0) as u64;
        let watches = sum("tandem_operator_api_requests_total watch");
        let memory = memory_of(self.process.id(), self.anonymous_peak.get())?;
        self.anonymous_peak.set(memory.anonymous_peak);
        Ok(Use {
            calls: sum("tandem_operator_api_requests_total"),
            watches,
            rounds: sum("tandem_operator_reconciles_total"),
            ready: sum("tandem_operator_topology_ready"),
            processor: cpu_seconds(self.process.id())?,
            memory,
            at: Instant::now(),
        })
    }

    fn scrape(&self) -> Result<String> {
        let mut stream = TcpStream::connect_timeout(&self.metrics, SCRAPE_TIMEOUT)?;
        stream.set_read_timeout(Some(SCRAPE_TIMEOUT))?;
        stream
            .write_all(b"GET /metrics HTTP/1.1\r\nHost: operator\r\nConnection: close\r\n\r\n")?;
        let mut text = String::new();
        stream.read_to_string(&mut text)?;
        Ok(text)
    }
}

/// Sums each metric over its labels. Watches are counted separately.
fn sums(text: &str) -> BTreeMap<String, f64> {
    let mut sums = BTreeMap::new();
    for line in text.lines() {
        let Some((series, value)) = line.rsplit_once(' ') else {
            continue;
        };
        let Ok(value) = value.parse::<f64>() else {
            continue;
        };
        let mut name = series.split('{').next().unwrap_or(series).to_owned();
        if series.contains("watch=\"true\"") {
            name.push_str(" watch");
        }
        *sums.entry(name).or_default() += value;
    }
    sums
}

fn memory_of(id: u32, peak_before: u64) -> Result<Memory> {
    let anonymous = memory_bytes(id, "status", "RssAnon")?;
    Ok(Memory {
        anonymous,
        file: memory_bytes(id, "status", "RssFile")?,
        anonymous_peak: anonymous.max(peak_before),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watches_are_counted_separately() {
        let text = "# HELP x\n\
            x_total{method=\"GET\",watch=\"true\"} 3\n\
            x_total{method=\"GET\",watch=\"false\"} 4\n\
            x_total{method=\"PATCH\",watch=\"false\"} 5\n";
        let sums = sums(text);
        assert_eq!(sums["x_total"] as u64, 9);
        assert_eq!(sums["x_total watch"] as u64, 3);
    }

    #[test]
    fn the_memory_of_this_process_is_measured() {
        let memory = memory_of(std::process::id(), 0).unwrap();
        assert!(memory.anonymous > 0 && memory.file > 1 << 20, "{memory}");
    }
}

//! Watches a server during a long load: samples the size of its tables, and prints progress to standard error.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use tandem_e2e::usage::resident_bytes;

use super::load::{Load, LoadReport};
use super::server::Server;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// The fields of `INFO` that a line shows, if the server has them.
const FIELDS: [&str; 5] = [
    "table_runs:",
    "garbage_bytes:",
    "compaction_written_bytes:",
    "compaction_step_max_ms:",
    "throttled_ms:",
];

/// The measurements of a watched load.
#[derive(Debug)]
pub struct Watched {
    /// The measurements of the clients.
    pub report: LoadReport,
    /// The largest sampled size of the tables.
    pub table_bytes_max: u64,
}

/// Runs a load that has a `count_max`. Each line of progress begins with `label`.
pub fn watch(server: &Server, label: &str, load: Load<'_>) -> Result<Watched> {
    let total = load.count_max;
    let answered = AtomicU64::new(0);
    let load = Load {
        answered: Some(&answered),
        ..load
    };
    std::thread::scope(|scope| {
        let running = scope.spawn(|| server.serve(load));
        let mut table_bytes_max = 0;
        let mut printed_at = Instant::now();
        let mut printed_count = 0;
        while !running.is_finished() {
            std::thread::sleep(SAMPLE_INTERVAL);
            table_bytes_max = table_bytes_max.max(server.table_bytes()?);
            if printed_at.elapsed() >= LINE_INTERVAL {
                let count = answered.load(Ordering::Relaxed);
                let rate = (count - printed_count) as f64 / printed_at.elapsed().as_secs_f64();
                printed_at = Instant::now();
                printed_count = count;
                let state = describe(server).unwrap_or_else(|error| format!("{error:#}"));
                eprintln!("{label}: {count} of {total}, {rate:.0}/s, {state}");
            }
        }
        let report = running.join().map_err(|_| anyhow!("the load panicked"))??;
        Ok(Watched {
            report,
            table_bytes_max,
        })
    })
}

fn describe(server: &Server) -> Result<String> {
    let reply = server.client()?.ask(["INFO"])?;
    let info = String::from_utf8_lossy(reply.as_bytes().unwrap_or_default());
    let is_shown = |line: &&str| FIELDS.iter().any(|field| line.starts_with(field));
    let fields: Vec<&str> = info.lines().filter(is_shown).collect();
    Ok(format!(
        "tables {} MB, resident {} MB {}",
        server.table_bytes()? / 1_000_000,
        resident_bytes(server.id())? / 1_000_000,
        fields.join(" ")
    ))
}

//! Log output: stderr, or a file when the terminal shows the table. A line that cannot be written is dropped and
//! counted.

use std::fs::OpenOptions;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

use tandem_node::config::Config;
use tandem_node::stats::LOG_LINES_DROPPED;
use tracing_subscriber::EnvFilter;

use crate::error::Error;
use crate::output::Output;

const DEFAULT_FILTER: &str = "info";

/// Takes one log line at each write, and never fails.
struct Lines<F>(Mutex<Output<F>>);

impl<F: AsFd> io::Write for &Lines<F> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut output = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !output.put(&String::from_utf8_lossy(line)) {
            LOG_LINES_DROPPED.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Logs as a server is configured to; `RUST_LOG` wins over its level.
pub fn for_server(config: &Config) -> Result<(), Error> {
    let level = config.loglevel.as_str();
    if let Some(path) = &config.logfile {
        return to_file_at(path, level);
    }
    log_to(io::stderr(), level);
    Ok(())
}

/// Logs to stderr; the filter comes from `RUST_LOG`. A second call changes nothing.
pub fn to_stderr() {
    log_to(io::stderr(), DEFAULT_FILTER);
}

/// Logs to a file, appending.
pub fn to_file(path: &Path) -> Result<(), Error> {
    to_file_at(path, DEFAULT_FILTER)
}

fn to_file_at(path: &Path, level: &str) -> Result<(), Error> {
    let file = OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(path)
        .map_err(Error::write(path))?;
    log_to(file, level);
    Ok(())
}

fn log_to<F: AsFd + Send + Sync + 'static>(file: F, level: &str) {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(level));
    let outcome = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(Arc::new(Lines(Mutex::new(Output::new(file)))))
        // Told on stderr, by a macro that panics when that fails.
        .log_internal_errors(false)
        .with_ansi(false)
        .try_init();
    if outcome.is_err() {
        tracing::debug!("log lines already have a subscriber");
    }
}

//! Log output: stderr, or a file when the terminal shows the table. A line that cannot be written is dropped and
//! counted.

mod log_file;

use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use tandem_config::Config;
use tandem_hub::HubConfig;
use tandem_hub::config::Rolling;
use tandem_node::stats::LOG_LINES_DROPPED;
use tandem_operator_core::system::output::Output;
use tracing_subscriber::EnvFilter;

use log_file::LogFile;

const DEFAULT_FILTER: &str = "info";

/// An infallible writer that receives one log line per call. `F` returns whether it wrote the line.
struct Lines<F>(Mutex<F>);

impl<F: FnMut(&str) -> bool> io::Write for &Lines<F> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut put = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !put(&one_line(&String::from_utf8_lossy(line))) {
            LOG_LINES_DROPPED.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Escapes control characters, with which a script or a client could forge lines.
fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.strip_suffix('\n').unwrap_or(text).chars() {
        if character.is_control() {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    line + "\n"
}

/// Sets up logging from the configuration of a server. `RUST_LOG` overrides the level.
pub(crate) fn for_server(config: &Config) -> Result<()> {
    as_configured(config, Rolling::default())
}

/// Sets up logging from the configuration of a hub node, and creates the directory of its log file.
pub(crate) fn for_hub(config: &HubConfig) -> Result<()> {
    if let Some(directory) = config.server.logfile.as_deref().and_then(Path::parent) {
        std::fs::create_dir_all(directory).with_context(|| failed_to_write(directory))?;
    }
    as_configured(&config.server, config.rolling)
}

fn as_configured(config: &Config, rolling: Rolling) -> Result<()> {
    let level = config.loglevel.as_str();
    if let Some(path) = &config.logfile {
        return to_file_at(path, level, rolling).with_context(|| failed_to_write(path));
    }
    to_stderr_at(level);
    Ok(())
}

fn failed_to_write(path: &Path) -> String {
    format!("failed to write `{}`", path.display())
}

/// Logs to stderr; the filter comes from `RUST_LOG`. A second call changes nothing.
pub(crate) fn to_stderr() {
    to_stderr_at(DEFAULT_FILTER);
}

fn to_stderr_at(level: &str) {
    let mut output = Output::new(io::stderr());
    log_to(move |line| output.put(line), level);
}

/// Logs to a file, appending.
pub(crate) fn to_file(path: &Path) -> io::Result<()> {
    to_file_at(path, DEFAULT_FILTER, Rolling::default())
}

fn to_file_at(path: &Path, level: &str, rolling: Rolling) -> io::Result<()> {
    let mut file = LogFile::open(path, rolling)?;
    log_to(move |line| file.put(line, SystemTime::now()), level);
    Ok(())
}

fn log_to(put: impl FnMut(&str) -> bool + Send + 'static, level: &str) {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(level));
    let outcome = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(Arc::new(Lines(Mutex::new(put))))
        // The subscriber reports its errors with `eprintln!`, which panics if stderr is closed.
        .log_internal_errors(false)
        .with_ansi(false)
        .try_init();
    if outcome.is_err() {
        tracing::debug!("a log subscriber is already installed");
    }
}

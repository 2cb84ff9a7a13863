//! Stores each failover report as a JSON file.

use std::path::{Path, PathBuf};

use tandem_operator_core::error::chain;
use tandem_operator_core::failover_reports::{Recent, ReportStore, latest};
use tandem_plan::report::FailoverReport;

use super::atomic::{Durable, write_atomically};
use crate::error::Error;

/// A directory of failover reports.
#[derive(Debug)]
pub struct ReportFiles {
    directory: PathBuf,
}

impl ReportFiles {
    /// Creates the directory if it does not exist.
    pub fn new(directory: PathBuf) -> Result<Self, Error> {
        std::fs::create_dir_all(&directory).map_err(Error::write(&directory))?;
        Ok(Self { directory })
    }
}

impl ReportStore for ReportFiles {
    fn save(&self, name: &str, report: &FailoverReport) {
        let path = self.directory.join(name);
        let written = serde_json::to_vec_pretty(report)
            .map_err(|source| Error::Encode {
                what: "a failover report",
                source,
            })
            .and_then(|bytes| write_atomically(&path, &bytes, Durable::No));
        if let Err(error) = written {
            tracing::error!(error = %chain(&error), "failed to write the failover report");
        }
    }

    fn location(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }
}

/// Reads the latest reports in a directory.
pub fn recent_reports(directory: &Path) -> Result<Recent, Error> {
    let entries = match std::fs::read_dir(directory) {
        Ok(entries) => entries.flatten(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(Error::read(directory)(error)),
    };
    let files = entries.filter(|entry| entry.path().extension() == Some("json".as_ref()));
    let names = files.filter_map(|entry| entry.file_name().into_string().ok());
    Ok(latest(names.collect(), |name| {
        std::fs::read_to_string(directory.join(name)).ok()
    }))
}

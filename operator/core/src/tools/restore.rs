//! Options of `tandem restore` that the plugin passes on to its Job.

use k8s_openapi::jiff::Timestamp;

/// Variable for `--if-missing`. Unlike the option, it is ignored by the images of earlier releases.
pub const IF_MISSING_VARIABLE: &str = "TANDEM_IF_MISSING";
/// Variable for `--own-partitions`.
pub const OWN_PARTITIONS_VARIABLE: &str = "TANDEM_OWN_PARTITIONS";

/// The data to restore.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Selection {
    /// Id of the backup [default: the newest one]
    #[arg(long, value_name = "ID")]
    pub backup: Option<String>,
    /// Restore the writes before this time from the archived log, as in 2026-12-25T09:30:00Z
    #[arg(long, value_name = "TIME")]
    pub until: Option<Timestamp>,
    /// Only warn if the archived log cannot give exactly the writes before that time
    #[arg(long, requires = "until")]
    pub inexact: bool,
    /// Restore only this database, without the users and functions
    #[arg(long, value_name = "NUMBER")]
    pub database: Option<u32>,
    /// Its number here, if a duplication renumbers it
    #[arg(long, value_name = "NUMBER", requires = "database")]
    pub into: Option<u32>,
}

impl Selection {
    /// Returns the same selection as arguments of `tandem restore`.
    pub fn arguments(&self) -> impl Iterator<Item = String> {
        let all = [
            self.backup.as_ref().map(|id| format!("--backup={id}")),
            self.until.map(|time| format!("--until={time}")),
            self.inexact.then(|| "--inexact".to_owned()),
            self.database.map(|number| format!("--database={number}")),
            self.into.map(|number| format!("--into={number}")),
        ];
        all.into_iter().flatten()
    }
}

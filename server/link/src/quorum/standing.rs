//! What an instance has to remember across a crash: the file `quorum.json` in its data directory.

use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_proto::status::quorum::{Term, Voters};
use tandem_store::disk::Disk;

/// # Invariants
///
/// `synced ≤ promised`, and neither decreases until the instance leaves quorum mode.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Standing {
    pub(super) promised: Term,
    /// Instance id of the candidate or leader of `promised`.
    pub(super) promised_to: String,
    pub(super) synced: Term,
    /// Whether the instance has led or followed. From then on, none of its records counts unless it is committed.
    pub(super) is_member: bool,
    /// Whether the instance became a member by leading, and has not been established yet. All its records are then
    /// from Async mode: a later leader may lack them, and has to merge them.
    #[serde(default)]
    pub(super) is_founding: bool,
    pub(super) is_doubtful: bool,
    /// Boot id of the machine, while acknowledged records may be only in its page cache.
    pub(super) unsynced_boot: Option<String>,
    /// On the leader: its voters, with which it resumes after a restart.
    pub(super) voters: Option<Voters>,
}

/// Location of the file.
pub struct StandingFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl std::fmt::Debug for StandingFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.path.fmt(f)
    }
}

impl StandingFile {
    /// Locates the file of a data directory. It is created by the first promise.
    pub fn new(disk: Arc<dyn Disk>, directory: &Path) -> Self {
        let path = directory.join("quorum.json");
        Self { disk, path }
    }

    pub(super) fn load(&self) -> io::Result<Standing> {
        let Some(bytes) = self.disk.read(&self.path)? else {
            return Ok(Standing::default());
        };
        serde_json::from_slice(&bytes).map_err(|error| {
            let path = self.path.display();
            let text = format!(
                "`{path}` is damaged ({error}); start this instance with an empty data directory, and its primary \
                 fills it"
            );
            io::Error::new(io::ErrorKind::InvalidData, text)
        })
    }

    pub(super) fn store(&self, standing: &Standing) -> io::Result<()> {
        let bytes = serde_json::to_vec_pretty(standing).map_err(io::Error::other)?;
        self.disk.replace(&self.path, &bytes)
    }
}

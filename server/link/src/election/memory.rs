//! The file `elections.json`. It is written in the background, and an instance can do without it.

use crate::session::watermark::Watermark;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::Election;
use tandem_store::checked_json;
use tandem_store::disk::Disk;

/// The knowledge of an elector that outlives its process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Memory {
    pub(super) elections: Vec<Election>,
    pub(super) watermarks: BTreeMap<InstanceId, Vec<Watermark>>,
}

/// Location of the file.
#[derive(Clone)]
pub struct MemoryFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl std::fmt::Debug for MemoryFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.path.fmt(f)
    }
}

impl MemoryFile {
    /// Locates the file of a data directory.
    pub fn new(disk: Arc<dyn Disk>, directory: &Path) -> Self {
        let path = directory.join("elections.json");
        Self { disk, path }
    }

    /// Reads the file. One that is missing or damaged counts as empty.
    pub fn load(&self) -> Memory {
        match checked_json::load(&*self.disk, &self.path) {
            Ok(memory) => memory.unwrap_or_default(),
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, "ignoring elections.json");
                Memory::default()
            }
        }
    }

    /// Replaces the file. An instance that has nothing to remember gets none.
    pub fn store(&self, memory: &Memory) -> io::Result<()> {
        if *memory == Memory::default() && self.load() == *memory {
            return Ok(());
        }
        self.disk
            .replace(&self.path, &checked_json::encode(memory)?)
    }
}

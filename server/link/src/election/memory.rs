//! The file `elections.json`. It is written in the background, and an instance can do without it.

use crate::run::is_same_process;
use crate::session::hearing::Hearing;
use crate::session::milestone::Milestone;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::Election;
use tandem_store::checked_json;
use tandem_store::disk::Disk;

/// Number of milestones for each instance: two kinds, of its current process and of the one before.
const MILESTONES_MAX: usize = 4;

/// The knowledge of an elector that outlives its process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Memory {
    pub(super) elections: Vec<Election>,
    pub(super) milestones: BTreeMap<InstanceId, Vec<Milestone>>,
}

impl Memory {
    /// Adds the milestones of the links that a shutdown has ended after the elector.
    pub fn complete(&mut self, hearing: &Hearing) {
        for (id, milestone) in hearing.take_milestones() {
            add_milestone(self.milestones.entry(id).or_default(), milestone);
        }
    }
}

/// Adds to the milestones of one instance. Those of its earlier processes stay, because they may be higher. Returns
/// whether more than a routine count of records has changed.
pub(super) fn add_milestone(kept: &mut Vec<Milestone>, new: Milestone) -> bool {
    let terms = |it: &Milestone| (it.promised, it.synced, it.stamp);
    let is_replaced =
        |it: &&mut Milestone| it.is_durable == new.is_durable && is_same_process(it.run, new.run);
    if let Some(old) = kept.iter_mut().find(is_replaced) {
        let is_news = !new.is_durable || terms(old) != terms(&new);
        *old = new;
        return is_news;
    }
    if kept.len() >= MILESTONES_MAX {
        kept.remove(0);
    }
    kept.push(new);
    true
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
        checked_json::store(&*self.disk, &[&self.path], memory)
    }
}

//! The state that checkpoints and the switch of a full resync share.

use crate::counts::Counts;
use crate::lsn::Lsn;
use crate::tree::{Engine, Tree};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

/// State under the checkpoint lock, which serialises all writers of the manifest.
///
/// ```text
/// replay_from ≤ LSN of the next checkpoint
///
/// current tree ─ flush or full resync ─▶ retired ─ a manifest names another tree ─▶ deleted
/// ```
#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    /// Key counts of the current tree.
    pub(crate) tree_counts: Counts,
    /// `replay_from` of the current manifest.
    pub(crate) replay_from: Lsn,
    /// Replaced trees that the current manifest may still name.
    pub(crate) retired: Vec<Arc<Tree>>,
    /// Trees that the start has found and not used. They stay for as long as the database has holes.
    pub(crate) abandoned: Vec<PathBuf>,
    /// Whether the manifest names a tree other than the current one.
    pub(crate) tree_changed: bool,
    /// When the next checkpoint may begin, if the last one has failed.
    pub(crate) rests_until: Option<Instant>,
}

impl Upkeep {
    /// Removes the abandoned trees. Errors are ignored, because the next start tries again.
    pub(super) fn remove_abandoned(&mut self, engine: &Engine) {
        for directory in self.abandoned.drain(..) {
            drop(engine.remove(&directory));
        }
    }
}

//! Errors of the tree: the disk, or damaged tables.

use std::path::PathBuf;

/// A failed tree operation.
#[derive(Debug, thiserror::Error)]
#[error("failed to {verb} the tree in `{}`", directory.display())]
pub struct TreeError {
    /// The operation that failed.
    pub verb: &'static str,
    /// Where.
    pub directory: PathBuf,
    /// Why.
    pub source: lsm_tree::Error,
}

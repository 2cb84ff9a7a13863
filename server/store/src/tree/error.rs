//! Errors of the tree: I/O failures and damaged tables.

use std::path::PathBuf;

/// A failed tree operation.
#[derive(Debug, thiserror::Error)]
#[error("failed to {verb} the tree in `{}`", directory.display())]
pub struct TreeError {
    /// The operation that failed.
    pub verb: &'static str,
    /// The directory of the tree.
    pub directory: PathBuf,
    /// The error of the LSM engine.
    pub source: lsm_tree::Error,
}

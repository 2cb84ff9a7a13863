//! Errors of the tree: I/O failures and damaged tables.

use std::error::Error;
use std::io;
use std::path::PathBuf;

use rustix::io::Errno;

use crate::log::is_out_of_space;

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

impl TreeError {
    fn io(&self) -> Option<&io::Error> {
        self.source.source()?.downcast_ref()
    }

    /// Whether a file is wrong or missing. Other errors come from permissions, descriptors or the device, and the file
    /// may be intact. `InvalidInput` counts as damage, because a seek in a truncated file causes it.
    pub fn is_damage(&self) -> bool {
        use io::ErrorKind::{InvalidInput, NotFound};
        !self.is_out_of_space()
            && self.io().is_none_or(|io| {
                io.raw_os_error().is_none() || matches!(io.kind(), NotFound | InvalidInput)
            })
    }

    /// Whether the tree counts as damaged: a file is wrong, or the device has failed, as it does for a bad sector.
    pub(crate) fn marks_tree(&self) -> bool {
        self.is_damage() || self.io().and_then(Errno::from_io_error) == Some(Errno::IO)
    }

    /// Whether the volume is full.
    pub fn is_out_of_space(&self) -> bool {
        self.io().is_some_and(is_out_of_space)
    }

    /// Returns the message with its causes.
    pub(crate) fn describe(&self) -> String {
        match self.io() {
            Some(cause) => format!("{self}: {cause}"),
            None => format!("{self}: {}", self.source),
        }
    }
}

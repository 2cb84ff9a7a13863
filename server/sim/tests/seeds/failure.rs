//! Failures of a run.

use tandem_store::StoreError;
use tandem_store::log::{LogError, ReadError};

/// A violated guarantee.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{class}: {text}")]
pub(crate) struct Failure {
    /// The violated guarantee.
    pub(crate) class: &'static str,
    pub(crate) text: String,
}

impl Failure {
    pub(crate) fn new(class: &'static str, text: impl Into<String>) -> Self {
        Self {
            class,
            text: text.into(),
        }
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::new("store", error.to_string())
    }
}

impl From<LogError> for Failure {
    fn from(error: LogError) -> Self {
        Self::new("log", error.to_string())
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        Self::new("read", error.to_string())
    }
}

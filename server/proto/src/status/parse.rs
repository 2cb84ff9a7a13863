//! Reads the reply of `TANDEM STATUS`, and tells a server that is too old from a reply that is no status.

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::InstanceStatus;

/// Reason why a reply cannot be used as a status.
#[derive(Debug, thiserror::Error)]
pub enum StatusError {
    /// The server runs a release before the previous one.
    #[error("the server runs a release before 0.3.0; upgrade it to 0.3.0 first")]
    TooOld,
    /// The reply has another format.
    #[error("the reply is not the status of a Tandem server")]
    Decode(#[source] serde_json::Error),
}

/// A field that every release has, and one that came with 0.3.0.
#[derive(Deserialize)]
struct Marks {
    instance_id: Option<IgnoredAny>,
    sites: Option<IgnoredAny>,
}

impl InstanceStatus {
    /// Decodes the reply of `TANDEM STATUS`.
    pub fn parse(json: &[u8]) -> Result<Self, StatusError> {
        serde_json::from_slice(json).map_err(|error| match serde_json::from_slice(json) {
            Ok(Marks {
                instance_id: Some(_),
                sites: None,
            }) => StatusError::TooOld,
            _ => StatusError::Decode(error),
        })
    }
}

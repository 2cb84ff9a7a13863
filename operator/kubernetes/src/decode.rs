//! Converts JSON to the types of Kubernetes and of the custom resources.
//!
//! Serde compiles a type again for each deserializer, and a pod alone consists of over a hundred types. Use these
//! functions for large types instead of `serde_json::from_value`, so that their conversions share one copy.

use serde::de::DeserializeOwned;
use serde_json::Value;

/// Converts a value to `T`.
pub fn from_json<T: DeserializeOwned>(json: &Value) -> serde_json::Result<T> {
    from_json_with_path(json).map_err(serde_path_to_error::Error::into_inner)
}

/// Converts a value to `T`. An error includes the path of the first value that `T` rejects.
pub(crate) fn from_json_with_path<T: DeserializeOwned>(
    json: &Value,
) -> Result<T, serde_path_to_error::Error<serde_json::Error>> {
    serde_path_to_error::deserialize(json)
}

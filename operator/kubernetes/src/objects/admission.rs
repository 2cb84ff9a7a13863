//! Distinguishes changes by mutating admission from changes by other clients. Pure.
//!
//! Admission changes an object within the operator's write. Any other client needs a separate write, which raises
//! `metadata.generation`. The operator therefore records in an annotation which specification it wrote and the
//! resulting generation. While both match, the stored specification is the admitted form of the desired one.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::pod::hash;
use crate::patch::{content, is_empty};

/// Annotation: hash of the specification that the operator wrote last, `/`, and the generation after that write.
pub(super) const WRITTEN: &str = "tandem.dev/written";

/// Returns the value of [`WRITTEN`].
pub(super) fn written(spec: &Value, generation: i64) -> String {
    format!("{}/{generation}", hash(spec))
}

/// Whether the last change of the specification of `live` was the operator's write of `spec`.
pub(super) fn is_as_written(spec: &Value, live: &ObjectMeta) -> bool {
    let noted = || {
        let (noted_hash, generation) = live.annotations.as_ref()?.get(WRITTEN)?.split_once('/')?;
        // The generation does not increase if admission has undone the whole write.
        Some(
            noted_hash == hash(spec)
                && live.generation.unwrap_or(1) <= generation.parse::<i64>().ok()?,
        )
    };
    noted().unwrap_or(false)
}

/// Whether `live` differs from `desired` only by additional fields and list items. An addition to a selector counts
/// as a difference, because it selects fewer pods.
pub(super) fn only_adds(desired: &Value, live: Option<&Value>) -> bool {
    match (desired, live) {
        (_, None) => is_empty(desired),
        (Value::Object(fields), Some(live)) => fields.iter().all(|(key, value)| {
            if matches!(key.as_str(), "selector" | "podSelector") {
                content(value, live.get(key), true).is_none()
            } else {
                only_adds(value, live.get(key))
            }
        }),
        (Value::Array(items), Some(Value::Array(live))) => items
            .iter()
            .all(|item| live.iter().any(|live| only_adds(item, Some(live)))),
        (_, Some(live)) => desired == live,
    }
}

//! Support for the resources, objects and pods of earlier releases. Pure.

use serde_json::{Value, json};

/// Kind of the resource for which a volume was made if it names none. Earlier releases had no other.
pub(crate) const ONLY_KIND: &str = "DoubleMaster";

/// Whether earlier releases made objects of this kind without any annotation.
pub(crate) fn had_no_annotations(kind: &str) -> bool {
    kind == "Secret"
}

/// Whether earlier releases accepted and ignored this setting. The server now rejects it, but resources that have it
/// must keep working.
pub(crate) fn had_no_effect(key: &str, value: &str) -> bool {
    let is_read_only = ["replica-read-only", "slave-read-only"].contains(&key);
    key == "protected-mode" || (is_read_only && value == "no")
}

/// Returns the target port of `-rw` for a pod without an `rw-port`.
pub(crate) fn rw_target_port() -> Value {
    json!("redis")
}

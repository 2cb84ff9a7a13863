//! Scheduling, labels and annotations of the pods.

#![expect(
    unreachable_pub,
    reason = "the schema derive repeats each type, `pub`, inside a function"
)]

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, LocalObjectReference, Toleration, TopologySpreadConstraint,
};
use kube::KubeSchema;
use schemars::Schema;
use serde::{Deserialize, Serialize};

use super::metadata::{no_reserved_annotation, no_reserved_label};

/// Scheduling, labels and annotations of the pods.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Scheduling {
    /// Affinity of the pods. By default, the instances of a group prefer different nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = strip_descriptions)]
    pub affinity: Option<Affinity>,
    /// Topology spread constraints of the pods. By default, pods are spread over nodes and zones where
    /// possible. An empty list disables spreading.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = strip_descriptions, length(max = 8))]
    pub topology_spread: Option<Vec<TopologySpreadConstraint>>,
    /// Tolerations of the pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(transform = strip_descriptions, length(max = 32))]
    pub tolerations: Vec<Toleration>,
    /// Node selector of the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub node_selector: BTreeMap<String, String>,
    /// Priority class of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
    /// Additional labels of the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = no_reserved_label())]
    pub pod_labels: BTreeMap<String, String>,
    /// Additional annotations of the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = no_reserved_annotation())]
    pub pod_annotations: BTreeMap<String, String>,
    /// Image pull secrets of the pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(transform = strip_descriptions, length(max = 16))]
    pub image_pull_secrets: Vec<LocalObjectReference>,
}

/// Removes the descriptions of fields that Kubernetes documents: they would make up two thirds of the
/// definition.
pub(super) fn strip_descriptions(schema: &mut Schema) {
    let own = schema.remove("description");
    strip(schema.as_object_mut());
    if let Some(own) = own {
        schema.insert("description".into(), own);
    }
}

fn strip(schema: Option<&mut serde_json::Map<String, serde_json::Value>>) {
    use serde_json::Value;
    let Some(schema) = schema else { return };
    if schema.get("description").is_some_and(Value::is_string) {
        schema.remove("description");
    }
    for (key, value) in schema.iter_mut() {
        match (key.as_str(), value) {
            ("properties", Value::Object(properties)) => {
                for property in properties.values_mut() {
                    strip(property.as_object_mut());
                }
            }
            ("items" | "additionalProperties", value) => strip(value.as_object_mut()),
            ("anyOf" | "allOf" | "oneOf", Value::Array(parts)) => {
                for part in parts {
                    strip(part.as_object_mut());
                }
            }
            _ => {}
        }
    }
}

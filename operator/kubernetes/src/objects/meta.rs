//! Metadata of the objects of a resource: the operator's entries and those from the specification.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};
use tandem_api::instances::{Metadata, ReclaimPolicy};
use tandem_api::labels::{KIND, OWNER};

use crate::desired::Desired;
use crate::names::resource_labels;
use crate::patch::{STATED, entries, missing, stated};

/// With label tracking, Argo CD takes an object with `app.kubernetes.io/instance` and without an owner for part of
/// the application of that name. Source: "Sync Options" and "Compare Options" in its user guide.
const NEVER_PRUNED: [(&str, &str); 2] = [
    (
        "argocd.argoproj.io/sync-options",
        "Prune=false,Delete=false",
    ),
    ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
];

/// Returns the name, labels, annotations and owner of an object of a resource.
pub fn meta(desired: &Desired, name: &str) -> ObjectMeta {
    meta_with(desired, name, &Metadata::default())
}

/// Like [`meta`], with entries for this object that take precedence over `spec.commonMetadata`.
pub(super) fn meta_with(desired: &Desired, name: &str, own: &Metadata) -> ObjectMeta {
    let Metadata {
        mut labels,
        mut annotations,
    } = desired.valid.common_metadata.clone();
    labels.extend(own.labels.clone());
    annotations.extend(own.annotations.clone());
    let stated = stated(labels.keys(), annotations.keys());
    annotations.extend(stated.map(|stated| (STATED.to_string(), stated)));
    annotations.insert(KIND.into(), desired.kind.into());
    annotations.insert(OWNER.into(), desired.owner.uid.clone());
    labels.extend(resource_labels(&desired.valid.name));
    ObjectMeta {
        name: Some(name.into()),
        namespace: Some(desired.key.namespace.clone()),
        labels: Some(labels),
        annotations: Some(annotations),
        owner_references: Some(vec![desired.owner.clone()]),
        ..ObjectMeta::default()
    }
}

/// Returns the metadata of an object that outlives the resource, unless `spec.reclaimPolicy` is `Delete`.
pub fn retained_meta(desired: &Desired, name: &str) -> ObjectMeta {
    retained(desired, meta(desired, name))
}

/// Applies `spec.reclaimPolicy`, and protects the object from pruning.
pub(super) fn retained(desired: &Desired, mut meta: ObjectMeta) -> ObjectMeta {
    if desired.valid.reclaim_policy == ReclaimPolicy::Retain {
        meta.owner_references = None;
    }
    let annotations = meta.annotations.get_or_insert_default();
    for (key, value) in NEVER_PRUNED {
        // Keep any Argo CD options from the specification, after the operator's.
        let all = annotations.entry(key.into()).or_default();
        *all = [value, all.as_str()].join(",").trim_end_matches(',').into();
    }
    meta
}

/// Returns the merge patch that gives `live` the labels and annotations of `desired`, if it needs one.
pub fn missing_meta(desired: &ObjectMeta, live: &ObjectMeta) -> Option<Value> {
    let (labels, annotations) = entries(desired, live);
    let change = missing(live, &labels, &annotations);
    (!change.is_empty()).then(|| json!({ "metadata": change }))
}

//! Computes merge patches from the live state to the desired state. Pure.
//!
//! Additional labels, annotations and defaulted fields are preserved. Selectors, lists, job templates, and the
//! specifications of budgets and policies must match exactly, because an addition changes their meaning.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use serde_json::{Map, Value, json};
use tandem_api::labels::OWNER;

/// Annotation with the keys of the labels and annotations that came from the specification, so that they can be removed
/// when the specification drops them.
pub(crate) const STATED: &str = "tandem.dev/stated";

/// Labels or annotations by key; `None` for one that must be absent.
pub(crate) type Entries = BTreeMap<String, Option<String>>;

/// Whether an object is garbage collected with its resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tie {
    /// It is deleted with the resource.
    Owned,
    /// It outlives the resource.
    Free,
}

/// Returns the merge patch for the metadata of `live`. It is empty if nothing differs.
pub(crate) fn metadata(
    live: &ObjectMeta,
    labels: &Entries,
    mut annotations: Entries,
    owner: &OwnerReference,
    tie: Tie,
) -> Map<String, Value> {
    annotations.insert(OWNER.into(), Some(owner.uid.clone()));
    let mut change = missing(live, labels, &annotations);
    let owners = live.owner_references.as_deref().unwrap_or_default();
    let (own, others): (Vec<_>, Vec<_>) = owners.iter().partition(|one| one.uid == owner.uid);
    let is_tied = own.iter().any(|one| one.controller == Some(true));
    if tie == Tie::Owned && !is_tied {
        let all: Vec<&OwnerReference> = others.into_iter().chain([owner]).collect();
        change.insert("ownerReferences".into(), json!(all));
    } else if tie == Tie::Free && !own.is_empty() {
        change.insert("ownerReferences".into(), json!(others));
    }
    change
}

/// Returns the labels and annotations to merge into the metadata of `live`.
pub(crate) fn missing(
    live: &ObjectMeta,
    labels: &Entries,
    annotations: &Entries,
) -> Map<String, Value> {
    let mut change = Map::new();
    for (field, desired, have) in [
        ("labels", labels, &live.labels),
        ("annotations", annotations, &live.annotations),
    ] {
        let value = |key| have.as_ref().and_then(|have| have.get(key));
        let missing: Map<String, Value> = desired
            .iter()
            .filter(|(key, desired)| value(*key) != desired.as_ref())
            .map(|(key, desired)| (key.clone(), json!(desired)))
            .collect();
        if !missing.is_empty() {
            change.insert(field.into(), missing.into());
        }
    }
    change
}

/// Converts labels or annotations to entries that must be present.
pub(crate) fn present(all: BTreeMap<String, String>) -> Entries {
    let all = all.into_iter();
    all.map(|(key, value)| (key, Some(value))).collect()
}

/// Returns the labels and annotations of `desired`, and removals for those that `live` must lose.
pub(crate) fn entries(desired: &ObjectMeta, live: &ObjectMeta) -> (Entries, Entries) {
    let mut labels = present(desired.labels.clone().unwrap_or_default());
    let mut annotations = present(desired.annotations.clone().unwrap_or_default());
    annotations.entry(STATED.into()).or_default();
    remove_unstated(live, &mut labels, &mut annotations);
    (labels, annotations)
}

/// Adds a removal for each label and annotation that the specification no longer has.
fn remove_unstated(live: &ObjectMeta, labels: &mut Entries, annotations: &mut Entries) {
    let stated = live.annotations.as_ref().and_then(|all| all.get(STATED));
    for word in stated.into_iter().flat_map(|text| text.split(' ')) {
        match word.split_once(':') {
            Some(("label", key)) => labels.entry(key.into()).or_default(),
            Some(("annotation", key)) => annotations.entry(key.into()).or_default(),
            _ => continue,
        };
    }
}

/// Returns the value of [`STATED`] for these labels and annotations; `None` when there are none.
pub(crate) fn stated<'a>(
    labels: impl Iterator<Item = &'a String>,
    annotations: impl Iterator<Item = &'a String>,
) -> Option<String> {
    let labels = labels.map(|key| format!("label:{key}"));
    let annotations = annotations.map(|key| format!("annotation:{key}"));
    let words: Vec<String> = labels.chain(annotations).collect();
    (!words.is_empty()).then(|| words.join(" "))
}

/// Returns the merge patch that makes `live` contain `desired`, or `None` if it does. With `is_exact`, the patch also
/// removes all other fields.
pub(crate) fn content(desired: &Value, live: Option<&Value>, is_exact: bool) -> Option<Value> {
    match (desired, live) {
        (_, None) => (!is_empty(desired)).then(|| desired.clone()),
        (Value::Object(fields), Some(Value::Object(live))) => {
            let mut change = Map::new();
            for (key, value) in fields {
                let is_exact = is_exact || matches!(key.as_str(), "selector" | "jobTemplate");
                if is_peer_selector(key) && !live.contains_key(key) {
                    change.insert(key.clone(), value.clone());
                } else if let Some(missing) = content(value, live.get(key), is_exact) {
                    change.insert(key.clone(), missing);
                }
            }
            let surplus = live
                .iter()
                // The API server chooses it.
                .filter(|(key, _)| is_exact && *key != "nodePort")
                .filter(|(key, value)| is_peer_selector(key) || !is_empty(value))
                .filter(|(key, _)| !fields.contains_key(*key));
            change.extend(surplus.map(|(key, _)| (key.clone(), Value::Null)));
            (!change.is_empty()).then_some(Value::Object(change))
        }
        (Value::Array(items), Some(Value::Array(live))) => {
            let is_same = items.len() == live.len()
                && items
                    .iter()
                    .zip(live)
                    .all(|(item, live)| content(item, Some(live), true).is_none());
            // Lists are merged as a whole.
            (!is_same).then(|| desired.clone())
        }
        (_, Some(live)) => (desired != live).then(|| desired.clone()),
    }
}

/// Whether a field selects everything if it is empty, which differs from its absence.
fn is_peer_selector(key: &str) -> bool {
    matches!(key, "podSelector" | "namespaceSelector")
}

/// Whether a stored object reflects a merge patch.
pub(crate) fn is_merged(change: &Value, stored: Option<&Value>) -> bool {
    match (change, stored) {
        (Value::Object(fields), stored) => fields
            .iter()
            .all(|(key, value)| is_merged(value, stored.and_then(|stored| stored.get(key)))),
        (Value::Array(_), stored) => content(change, stored, false).is_none(),
        (change, None) => is_empty(change),
        (change, Some(stored)) => change == stored,
    }
}

/// Whether the API server leaves a value out instead of storing it.
pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(pairs: &[(&str, &str)]) -> Entries {
        let pair = |(key, value): &(&str, &str)| (key.to_string(), Some(value.to_string()));
        pairs.iter().map(pair).collect()
    }

    fn owner(uid: &str, controller: bool) -> OwnerReference {
        OwnerReference {
            uid: uid.into(),
            controller: Some(controller),
            ..OwnerReference::default()
        }
    }

    #[test]
    fn foreign_metadata_is_kept_and_missing_metadata_is_restored() {
        let live: ObjectMeta = serde_json::from_value(json!({
            "labels": {"role": "replica", "theirs": "1"}, "annotations": {"tandem.dev/owner": "u"},
            "ownerReferences": [owner("x", false)],
        }))
        .unwrap();
        let own = owner("u", true);
        let mut labels = entries(&[("role", "primary")]);
        labels.insert("reader".into(), None);
        let change = metadata(&live, &labels, Entries::new(), &own, Tie::Owned);
        let desired =
            json!({"labels": {"role": "primary"}, "ownerReferences": [owner("x", false), own]});
        assert_eq!(Value::Object(change), desired);
        let free = metadata(&live, &Entries::new(), Entries::new(), &own, Tie::Free);
        assert!(free.is_empty(), "{free:?}");
    }

    #[test]
    fn an_object_is_tied_to_its_resource_or_freed() {
        let own = owner("u", true);
        let live = ObjectMeta {
            owner_references: Some(vec![own.clone()]),
            annotations: Some([(OWNER.to_string(), "u".to_string())].into()),
            ..ObjectMeta::default()
        };
        let change = |tie| metadata(&live, &Entries::new(), Entries::new(), &own, tie);
        assert!(change(Tie::Owned).is_empty());
        assert_eq!(
            Value::Object(change(Tie::Free)),
            json!({"ownerReferences": []})
        );
    }

    #[test]
    fn a_label_that_the_specification_drops_is_removed() {
        let team = ["team".to_string()];
        let stated = stated(team.iter(), ["a.b/c".to_string()].iter()).unwrap();
        let live = ObjectMeta {
            annotations: Some([(STATED.to_string(), stated)].into()),
            ..ObjectMeta::default()
        };
        let (mut labels, mut annotations) = (entries(&[("team", "x")]), Entries::new());
        remove_unstated(&live, &mut labels, &mut annotations);
        assert_eq!(labels, entries(&[("team", "x")]));
        assert_eq!(annotations, Entries::from([("a.b/c".to_string(), None)]));
    }

    #[test]
    fn defaults_of_the_api_server_are_not_a_difference() {
        let desired = json!({"spec": {"ports": [{"port": 6379, "protocol": "TCP"}], "selector": {"a": "b"},
            "data": {}, "is": false}});
        let mut live = json!({"spec": {"ports": [{"port": 6379, "protocol": "TCP", "nodePort": 30001}],
            "selector": {"a": "b"}, "clusterIP": "10.0.0.1"}, "status": {}});
        assert_eq!(content(&desired, Some(&live), false), None);
        live["spec"]["clusterIP"] = json!("10.0.0.2");
        assert_eq!(content(&desired, Some(&live), false), None);
        let change = content(&desired, Some(&live), true).unwrap();
        assert_eq!(change, json!({"spec": {"clusterIP": null}}), "exact");
    }

    #[test]
    fn an_applied_patch_is_distinguished_from_a_reverted_one() {
        let stored = json!({"spec": {"selector": {"a": "b", "c": "d"}}});
        let is_merged = |change: Value| super::is_merged(&change, Some(&stored));
        assert!(is_merged(
            json!({"spec": {"selector": {"a": "b", "mine": null}}})
        ));
        assert!(is_merged(json!({"metadata": {"labels": {"x": null}}})));
        assert!(!is_merged(json!({"spec": {"selector": {"c": null}}})));
        assert!(!is_merged(json!({"metadata": {"labels": {"x": "y"}}})));
    }

    #[test]
    fn another_key_in_a_selector_or_another_item_in_a_list_is_a_difference() {
        let desired = json!({"spec": {"selector": {"a": "b"}, "ports": [{"port": 1}]}});
        let selector = json!({"spec": {"selector": {"a": "b", "c": "d"}, "ports": [{"port": 1}]}});
        let change = content(&desired, Some(&selector), false);
        assert_eq!(change, Some(json!({"spec": {"selector": {"c": null}}})));
        for ports in [
            json!([{"port": 1}, {"port": 2}]),
            json!([{"port": 1, "from": ["x"]}]),
        ] {
            let live = json!({"spec": {"selector": {"a": "b"}, "ports": ports}});
            let change = content(&desired, Some(&live), false);
            assert_eq!(change, Some(json!({"spec": {"ports": [{"port": 1}]}})));
        }
    }
}

//! The network policies that the operator has not written, which decide whether a namespace refuses connections.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::ResourceExt as _;
use kube::core::Selector;
use kube::core::SelectorExt as _;
use parking_lot::RwLock;
use tandem_api::labels;
use tandem_plan::suffix::SUFFIX_DUPLICATION;

use crate::names::READER;

/// Labels that change with a failover. A policy that selects by them can select any instance.
const ROLE_LABELS: [&str; 3] = [labels::ROLE, labels::WRITER, READER];

/// The pod selectors of the policies that isolate for ingress, by namespace and name.
pub(super) type Selectors = BTreeMap<String, BTreeMap<String, Selector>>;

/// The policies of all watched namespaces.
#[derive(Debug, Default)]
pub(crate) struct Policies(RwLock<Selectors>);

impl Policies {
    /// Whether a policy isolates a pod with these labels.
    pub(crate) fn isolate(&self, namespace: &str, labels: &BTreeMap<String, String>) -> bool {
        let all = self.0.read();
        let mut selectors = all.get(namespace).into_iter().flat_map(BTreeMap::values);
        selectors.any(|it| it.matches(labels))
    }

    /// Takes a complete list of one namespace, or of all.
    pub(super) fn replace(&self, only: Option<&str>, listed: Selectors) {
        let mut all = self.0.write();
        all.retain(|namespace, _| only.is_some_and(|only| only != namespace));
        all.extend(listed);
    }

    /// Takes a version of a policy. Returns whether it concerns the isolation of pods.
    pub(super) fn apply(&self, policy: &NetworkPolicy) -> bool {
        let mut all = self.0.write();
        remove(&mut all, policy) | insert(&mut all, policy)
    }

    /// Forgets a policy. Returns whether it has isolated pods.
    pub(super) fn delete(&self, policy: &NetworkPolicy) -> bool {
        remove(&mut self.0.write(), policy)
    }
}

/// Adds a policy if it isolates pods. Returns whether it does.
pub(super) fn insert(all: &mut Selectors, policy: &NetworkPolicy) -> bool {
    let Some(selector) = isolated_by(policy) else {
        return false;
    };
    let near = all.entry(policy.namespace().unwrap_or_default());
    near.or_default().insert(policy.name_any(), selector);
    true
}

fn remove(all: &mut Selectors, policy: &NetworkPolicy) -> bool {
    let near = all.get_mut(&policy.namespace().unwrap_or_default());
    let was_known = near.is_some_and(|it| it.remove(&policy.name_any()).is_some());
    all.retain(|_, near| !near.is_empty());
    was_known
}

/// Returns the selector of the pods that a user's policy isolates for ingress.
fn isolated_by(policy: &NetworkPolicy) -> Option<Selector> {
    let spec = policy.spec.clone().unwrap_or_default();
    // Without types, a policy applies to ingress.
    let types = spec.policy_types.unwrap_or_default();
    if is_own(policy) || !(types.is_empty() || types.iter().any(|it| it == "Ingress")) {
        return None;
    }
    let mut selector = spec.pod_selector.unwrap_or_default();
    if let Some(labels) = &mut selector.match_labels {
        labels.retain(|key, _| !ROLE_LABELS.contains(&key.as_str()));
    }
    if let Some(expressions) = &mut selector.match_expressions {
        expressions.retain(|it| !ROLE_LABELS.contains(&it.key.as_str()));
    }
    // One that cannot be read may select any pod.
    Some(Selector::try_from(selector).unwrap_or_default())
}

/// Whether the operator has written a policy. A user's copy of one has another name.
fn is_own(policy: &NetworkPolicy) -> bool {
    let mut owners = policy.owner_references().iter();
    let is_controlled = owners.any(|it| {
        it.controller == Some(true) && it.api_version.split('/').next() == Some(labels::PREFIX)
    });
    let name = policy.name_any();
    let is_named_after =
        |resource: &String| name == *resource || name == format!("{resource}-{SUFFIX_DUPLICATION}");
    let resource = policy.labels().get(labels::RESOURCE);
    is_controlled
        || (policy.annotations().contains_key(labels::OWNER)
            && resource.is_some_and(is_named_after))
}

//! Leaves the fields of a resource that belongs to a Helm release to that release.
//!
//! The API server makes the plugin the owner of each field that it changes. Helm 4 uses server-side apply, and fails if
//! its chart has another value for such a field. A field without an owner keeps its value until the chart sets it.

use kube::api::{ObjectMeta, Patch, PatchParams};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Name under which the plugin owns fields.
const FIELD_OWNER: &str = "kubectl-tandem";
/// Annotation with which Helm marks the objects of a release.
const RELEASE: &str = "meta.helm.sh/release-name";
/// Number of attempts to give up the fields. Each status that the operator writes meanwhile costs one.
const ATTEMPTS_MAX: usize = 20;

/// Returns the name of the release that a resource belongs to.
pub(crate) fn release_of(meta: &ObjectMeta) -> Option<&str> {
    Some(meta.annotations.as_ref()?.get(RELEASE)?)
}

/// Merges a change into a resource, and returns the result. In a release, the plugin owns no field afterwards.
pub(super) async fn merge<K>(api: &Api<K>, name: &str, change: &Value) -> kube::Result<K>
where
    K: Resource + Clone + DeserializeOwned + std::fmt::Debug,
{
    let parameters = PatchParams {
        field_manager: Some(FIELD_OWNER.into()),
        // Definitions of an earlier release would drop new fields silently.
        ..PatchParams::default().validation_strict()
    };
    let patched = api.patch(name, &parameters, &Patch::Merge(change)).await?;
    let mut meta = patched.meta().clone();
    let mut attempts = 0;
    while let Some(change) = disowning(&meta) {
        attempts += 1;
        match api.patch(name, &parameters, &Patch::Merge(change)).await {
            Ok(_) => break,
            Err(kube::Error::Api(status)) if status.is_conflict() && attempts < ATTEMPTS_MAX => {
                meta = api.get(name).await?.meta().clone();
            }
            Err(error) => return Err(error),
        }
    }
    Ok(patched)
}

/// Returns the patch that removes the plugin from the owners of fields, if it is one and the resource is in a release.
fn disowning(meta: &ObjectMeta) -> Option<Value> {
    release_of(meta)?;
    let owners = meta.managed_fields.iter().flatten();
    let (own, others): (Vec<_>, Vec<_>) =
        owners.partition(|it| it.manager.as_deref() == Some(FIELD_OWNER));
    // The patch replaces the whole list, so it applies only to this version.
    let metadata = json!({"resourceVersion": meta.resource_version, "managedFields": others});
    (!own.is_empty()).then(|| json!({"metadata": metadata}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plugin_gives_up_its_fields_only_in_a_release() {
        let change = |annotations: Value, managers: &[&str]| {
            let owners: Vec<Value> = managers.iter().map(|it| json!({"manager": it})).collect();
            let meta = json!({"resourceVersion": "7", "annotations": annotations, "managedFields": owners});
            disowning(&serde_json::from_value(meta).unwrap())
        };
        let rest = json!({"resourceVersion": "7", "managedFields": [{"manager": "helm"}]});
        assert_eq!(
            change(json!({RELEASE: "shop"}), &["helm", FIELD_OWNER]),
            Some(json!({"metadata": rest}))
        );
        assert_eq!(change(json!({RELEASE: "shop"}), &["helm"]), None);
        assert_eq!(change(json!({}), &["kubectl", FIELD_OWNER]), None);
    }
}

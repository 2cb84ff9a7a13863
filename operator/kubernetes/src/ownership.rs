//! Ownership of objects. Pure.
//!
//! Names are first come, first served: the operator never writes an object that the resource does not own, even if the
//! resource needs that name.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use tandem_api::labels;

use crate::desired::Desired;
use crate::earlier;
use crate::error::Error;

/// Checks that the resource owns an object.
///
/// A resource owns the objects that it controls by owner reference. It also owns an object without a controller that
/// the operator has made for a resource of this name and kind: a retained volume, an orphan, or one from a backup.
///
/// # Errors
/// [`Error::FormerObject`] if it belonged to a deleted resource of the same name and awaits garbage collection;
/// [`Error::NameTaken`] if it has any other owner.
pub fn check(kind: &str, meta: &ObjectMeta, desired: &Desired) -> Result<(), Error> {
    check_for(kind, meta, &desired.owner)
}

/// Like [`check`], for the resource that `own` refers to.
pub fn check_for(kind: &str, meta: &ObjectMeta, own: &OwnerReference) -> Result<(), Error> {
    let (kind, name) = (kind.to_string(), meta.name.clone().unwrap_or_default());
    if meta.uid.as_ref() == Some(&own.uid) {
        // The resource itself.
        return Ok(());
    }
    match controller(meta) {
        Some(owner) if owner.uid == own.uid => Ok(()),
        Some(owner) if (&owner.kind, &owner.name) == (&own.kind, &own.name) => {
            Err(Error::FormerObject { kind, name })
        }
        Some(owner) => {
            let whose = format!("belongs to {} {}", owner.kind, owner.name);
            Err(Error::NameTaken { kind, name, whose })
        }
        None if is_marked(&kind, meta, own) => Ok(()),
        None => {
            let annotations = meta.annotations.as_ref();
            let whose = match annotations.and_then(|all| all.get(labels::KIND)) {
                Some(other) if *other != own.kind => format!("was not made for a {}", own.kind),
                _ => "was not made by the operator".into(),
            };
            Err(Error::NameTaken { kind, name, whose })
        }
    }
}

fn controller(meta: &ObjectMeta) -> Option<&OwnerReference> {
    let mut owners = meta.owner_references.iter().flatten();
    owners.find(|owner| owner.controller == Some(true))
}

/// Whether the resource controls an object by owner reference.
pub(crate) fn is_controlled(meta: &ObjectMeta, desired: &Desired) -> bool {
    controller(meta).is_some_and(|owner| owner.uid == desired.owner.uid)
}

/// Whether annotations and labels assign an object without a controller to the resource.
fn is_marked(kind: &str, meta: &ObjectMeta, own: &OwnerReference) -> bool {
    let annotation = |key: &str| Some(meta.annotations.as_ref()?.get(key)?.as_str());
    let label = |key: &str| Some(meta.labels.as_ref()?.get(key)?.as_str());
    let has_labels = label(labels::MANAGED_BY) == Some(labels::MANAGER)
        && label(labels::RESOURCE) == Some(own.name.as_str());
    let is_volume = annotation(labels::SERVER_ID).is_some();
    // Users put the labels on their own objects too, but not the annotations.
    let is_made =
        annotation(labels::OWNER).is_some() || is_volume || earlier::had_no_annotations(kind);
    let made_for = annotation(labels::KIND).or(is_volume.then_some(earlier::ONLY_KIND));
    annotation(labels::OWNER) == Some(own.uid.as_str())
        || (has_labels && is_made && made_for.is_none_or(|kind| kind == own.kind))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tandem_api::DoubleMaster;

    use super::*;

    /// Checks this metadata for a resource `dm` with the uid `u`.
    fn verdict(meta: Value) -> String {
        let mut object = DoubleMaster::new("dm", serde_json::from_str("{}").unwrap());
        object.metadata.namespace = Some("ns".into());
        object.metadata.uid = Some("u".into());
        let desired = Desired::read(&object, "image").unwrap();
        let mut meta: ObjectMeta = serde_json::from_value(meta).unwrap();
        meta.name = Some("dm-config".into());
        check("ConfigMap", &meta, &desired)
            .map_or_else(|error| error.to_string(), |()| "own".into())
    }

    fn owner(kind: &str, name: &str, uid: &str, controller: bool) -> Value {
        json!([{"apiVersion": "v", "kind": kind, "name": name, "uid": uid, "controller": controller}])
    }

    #[test]
    fn an_object_that_the_resource_controls_is_owned() {
        let own = json!({"ownerReferences": owner("DoubleMaster", "dm", "u", true)});
        assert_eq!(verdict(own), "own");
        let marked = json!({"annotations": {"tandem.dev/owner": "u"}});
        assert_eq!(verdict(marked), "own", "its owner references were removed");
    }

    #[test]
    fn objects_with_another_or_no_controller_are_foreign() {
        let labels = json!({"tandem.dev/resource": "dm", "app.kubernetes.io/managed-by": "tandem"});
        assert!(verdict(json!({})).contains("was not made by the operator"));
        assert!(verdict(json!({"labels": labels})).contains("was not made"));
        let other = json!({"ownerReferences": owner("Deployment", "dm", "w", true),
            "annotations": {"tandem.dev/owner": "u"}});
        assert!(verdict(other).contains("ConfigMap `dm-config` belongs to Deployment dm"));
        let neighbour = json!({"ownerReferences": owner("DoubleMaster", "dm-a", "w", true)});
        assert!(verdict(neighbour).contains("belongs to DoubleMaster dm-a"));
        let second = json!({"ownerReferences": owner("DoubleMaster", "dm", "u", false)});
        assert!(
            verdict(second).contains("was not made"),
            "an owner, but no controller"
        );
    }

    #[test]
    fn an_object_of_a_deleted_namesake_awaits_deletion() {
        let former = json!({"ownerReferences": owner("DoubleMaster", "dm", "old", true)});
        assert!(verdict(former).contains("is being deleted"));
    }

    #[test]
    fn an_orphan_is_adopted_only_by_a_resource_of_its_name_and_kind() {
        let orphan = |resource: &str, kind: Option<&str>| {
            let mut meta = json!({
                "labels": {"tandem.dev/resource": resource, "app.kubernetes.io/managed-by": "tandem"},
                "annotations": {"tandem.dev/owner": "old"},
            });
            if let Some(kind) = kind {
                meta["annotations"]["tandem.dev/kind"] = json!(kind);
            }
            verdict(meta)
        };
        assert_eq!(orphan("dm", Some("DoubleMaster")), "own");
        assert_eq!(orphan("dm", None), "own", "made by a former release");
        assert!(orphan("dm", Some("HubCluster")).contains("was not made for a DoubleMaster"));
        assert!(orphan("dm-a", None).contains("was not made"));
    }

    #[test]
    fn a_retained_volume_is_adopted_by_its_labels_and_annotation() {
        let labels = json!({"tandem.dev/resource": "dm", "app.kubernetes.io/managed-by": "tandem"});
        let annotations = json!({"tandem.dev/server-id": "1"});
        let retained = json!({"labels": labels, "annotations": annotations});
        assert_eq!(verdict(retained), "own");
        let of_hub = json!({"tandem.dev/server-id": "1", "tandem.dev/kind": "HubCluster"});
        let of_another_kind = json!({"labels": labels, "annotations": of_hub});
        assert!(verdict(of_another_kind).contains("was not made"));
        let mut of_another = labels;
        of_another["tandem.dev/resource"] = json!("dm-a");
        let of_another = json!({"labels": of_another, "annotations": annotations});
        assert!(verdict(of_another).contains("was not made"));
    }
}

//! Ownership of objects. Pure.
//!
//! Names are first come, first served: an object that is not the resource's own is never written, even
//! when its name is one that the resource needs.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use tandem_api::labels;

use super::wanted::Wanted;
use crate::error::Error;

/// Checks that an object is the resource's own.
///
/// A resource owns the objects that it controls by owner reference. It also owns an object without a controller if
/// an annotation, or the labels of a retained volume, name the resource.
///
/// # Errors
/// [`Error::FormerObject`] when it belonged to a deleted resource of the same name, and is about to go;
/// [`Error::NameTaken`] when it has any other owner.
pub fn check(kind: &str, meta: &ObjectMeta, wanted: &Wanted) -> Result<(), Error> {
    let (kind, name) = (kind.to_string(), meta.name.clone().unwrap_or_default());
    let own = &wanted.owner;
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
        None if is_marked(meta, wanted) => Ok(()),
        None => {
            let whose = "was not made by the operator".into();
            Err(Error::NameTaken { kind, name, whose })
        }
    }
}

fn controller(meta: &ObjectMeta) -> Option<&OwnerReference> {
    let mut owners = meta.owner_references.iter().flatten();
    owners.find(|owner| owner.controller == Some(true))
}

/// Whether annotations or labels say that an object without a controller is the resource's.
fn is_marked(meta: &ObjectMeta, wanted: &Wanted) -> bool {
    let annotation = |key: &str| meta.annotations.as_ref()?.get(key);
    let label = |key: &str| Some(meta.labels.as_ref()?.get(key)?.as_str());
    let is_retained = annotation(labels::SERVER_ID).is_some()
        && label(labels::MANAGED_BY) == Some(labels::MANAGER)
        && label(labels::RESOURCE) == Some(wanted.valid.name.as_str())
        // Volumes of former releases belong to the only kind that there was.
        && annotation(labels::KIND).map_or("DoubleMaster", String::as_str) == wanted.kind;
    annotation(labels::OWNER) == Some(&wanted.owner.uid) || is_retained
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tandem_api::DoubleMaster;

    use super::*;

    /// Checks this metadata for a resource `dm` with the uid `u`.
    fn said(meta: Value) -> String {
        let mut object = DoubleMaster::new("dm", serde_json::from_str("{}").unwrap());
        object.metadata.namespace = Some("ns".into());
        object.metadata.uid = Some("u".into());
        let (_, wanted) = Wanted::read(&object, "image").unwrap();
        let mut meta: ObjectMeta = serde_json::from_value(meta).unwrap();
        meta.name = Some("dm-config".into());
        check("ConfigMap", &meta, &wanted).map_or_else(|error| error.to_string(), |()| "own".into())
    }

    fn owner(kind: &str, name: &str, uid: &str, controller: bool) -> Value {
        json!([{"apiVersion": "v", "kind": kind, "name": name, "uid": uid, "controller": controller}])
    }

    #[test]
    fn what_the_resource_controls_is_its_own() {
        let own = json!({"ownerReferences": owner("DoubleMaster", "dm", "u", true)});
        assert_eq!(said(own), "own");
        let marked = json!({"annotations": {"tandem.dev/owner": "u"}});
        assert_eq!(said(marked), "own", "its owner references were removed");
    }

    #[test]
    fn objects_with_another_or_no_controller_are_foreign() {
        let labels = json!({"tandem.dev/resource": "dm", "app.kubernetes.io/managed-by": "tandem"});
        assert!(said(json!({})).contains("was not made by the operator"));
        assert!(said(json!({"labels": labels})).contains("was not made"));
        let other = json!({"ownerReferences": owner("Deployment", "dm", "w", true),
            "annotations": {"tandem.dev/owner": "u"}});
        assert!(said(other).contains("ConfigMap `dm-config` belongs to Deployment dm"));
        let neighbour = json!({"ownerReferences": owner("DoubleMaster", "dm-a", "w", true)});
        assert!(said(neighbour).contains("belongs to DoubleMaster dm-a"));
        let second = json!({"ownerReferences": owner("DoubleMaster", "dm", "u", false)});
        assert!(
            said(second).contains("was not made"),
            "an owner, but no controller"
        );
    }

    #[test]
    fn what_a_deleted_resource_of_the_name_left_is_about_to_go() {
        let former = json!({"ownerReferences": owner("DoubleMaster", "dm", "old", true)});
        assert!(said(former).contains("is being deleted"));
    }

    #[test]
    fn a_retained_volume_is_adopted_by_its_labels_and_annotation() {
        let labels = json!({"tandem.dev/resource": "dm", "app.kubernetes.io/managed-by": "tandem"});
        let annotations = json!({"tandem.dev/server-id": "1"});
        let retained = json!({"labels": labels, "annotations": annotations});
        assert_eq!(said(retained), "own");
        let of_hub = json!({"tandem.dev/server-id": "1", "tandem.dev/kind": "HubCluster"});
        let of_another_kind = json!({"labels": labels, "annotations": of_hub});
        assert!(said(of_another_kind).contains("was not made"));
        let mut of_another = labels;
        of_another["tandem.dev/resource"] = json!("dm-a");
        let of_another = json!({"labels": of_another, "annotations": annotations});
        assert!(said(of_another).contains("was not made"));
    }
}

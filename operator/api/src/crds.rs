//! Generates the CRDs.

use kube::CustomResourceExt;
use serde_json::{Value, json};

/// Returns the definition of a kind, and the name of its file under `crds/`.
pub fn definition<K: CustomResourceExt>() -> serde_json::Result<(String, Value)> {
    let mut crd = serde_json::to_value(K::crd())?;
    drop_unknown_formats(&mut crd);
    if let Some(schema) = crd.pointer_mut("/spec/versions/0/schema/openAPIV3Schema") {
        default_spec(schema);
        // For kstatus, with which Helm 4 and Flux wait, a resource without a status is ready.
        schema["properties"]["status"]["default"] = json!({"observedGeneration": 0});
        let templates = schema.pointer_mut("/properties/spec/properties/template/properties");
        let templates = templates.and_then(Value::as_object_mut).into_iter();
        for template in templates.flat_map(|all| all.values_mut()) {
            drop_descriptions(&mut template["properties"]);
        }
    }
    Ok((format!("{}.yaml", K::api_resource().plural), crd))
}

/// Makes `spec` optional if all of its fields are. The API server checks a default against the rules before it
/// applies nested defaults, so the default lists them.
fn default_spec(schema: &mut Value) {
    let spec = &mut schema["properties"]["spec"];
    if spec.get("required").is_some() {
        return;
    }
    let fields = spec["properties"].as_object().into_iter().flatten();
    spec["default"] = fields
        .filter_map(|(name, field)| Some((name.clone(), field.get("default")?.clone())))
        .collect();
    if let Some(schema) = schema.as_object_mut() {
        schema.remove("required");
    }
}

/// Removes the descriptions in a template, which the definition of its kind has already.
fn drop_descriptions(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|key, value| key != "description" || !value.is_string());
        fields.values_mut().for_each(drop_descriptions);
    }
}

/// Removes formats such as `uint8`, which the API server does not know and warns about. The bounds are equivalent.
fn drop_unknown_formats(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            let is_unknown =
                |format: &Value| format.as_str().is_some_and(|f| f.starts_with("uint"));
            if fields.get("format").is_some_and(is_unknown) {
                fields.remove("format");
            }
            fields.values_mut().for_each(drop_unknown_formats);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_unknown_formats),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DoubleMaster, Duplication, HubCluster, ShardedCluster, SingleMaster};

    /// Maximum size of one CRD as minified JSON with all descriptions, in bytes.
    const SIZE_MAX_BYTES: usize = 128 * 1024;

    #[test]
    fn definitions_are_structural_and_small() {
        check::<DoubleMaster>("doublemasters.yaml");
        check::<Duplication>("duplications.yaml");
        check::<HubCluster>("hubclusters.yaml");
        check::<ShardedCluster>("shardedclusters.yaml");
        check::<SingleMaster>("singlemasters.yaml");
    }

    fn check<K: CustomResourceExt>(name: &str) {
        let (file, crd) = definition::<K>().unwrap();
        assert_eq!(file, name);
        let size = serde_json::to_string(&crd).unwrap().len();
        assert!(size < SIZE_MAX_BYTES, "{file} has {size} bytes");
        let version = &crd["spec"]["versions"][0];
        assert_eq!(version["name"], "v1alpha1");
        assert_eq!(version["subresources"]["status"], json!({}));
        assert_eq!(version["schema"]["openAPIV3Schema"]["type"], "object");
    }
}

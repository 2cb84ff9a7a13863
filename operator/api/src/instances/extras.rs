//! Additions to the pods: environment variables, sidecars and their volumes.
//!
//! The schemas of these Kubernetes types would be larger than a definition may be. The API server therefore accepts
//! any object, and [`Extras::parse`] checks it.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Container, EnvVar, Volume};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Volumes that the operator adds to a pod. Sidecars can mount them.
const OWN_VOLUMES: [&str; 4] = ["data", "config", "tls", "users"];

/// Additions to the pods.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Extras {
    /// Environment variables of the server container, as in a pod.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "named_objects")]
    pub env: Vec<Value>,

    /// Additional containers, as in a pod. They get the restricted security context of the server.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "named_objects")]
    pub sidecars: Vec<Value>,

    /// Additional volumes for the sidecars, as in a pod.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "named_objects")]
    pub volumes: Vec<Value>,
}

/// Valid [`Extras`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PodExtras {
    /// Environment variables of the server.
    pub env: Vec<EnvVar>,
    /// Additional containers.
    pub sidecars: Vec<Container>,
    /// Additional volumes.
    pub volumes: Vec<Volume>,
}

fn named_objects(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "type": "array",
        "maxItems": 32,
        "items": {
            "type": "object",
            "required": ["name"],
            "properties": {"name": {"description": "Unique name.", "type": "string"}},
            "x-kubernetes-preserve-unknown-fields": true
        }
    })
}

impl Extras {
    /// Refuses misspelled fields, names of the operator, and access to the node. An error begins with the field.
    pub fn parse(&self) -> Result<PodExtras, String> {
        let extras = PodExtras {
            env: parse("env", &self.env, |name| name.starts_with("TANDEM_"))?,
            sidecars: parse("sidecars", &self.sidecars, |name| name == "tandem")?,
            volumes: parse("volumes", &self.volumes, |name| OWN_VOLUMES.contains(&name))?,
        };
        if let Some(volume) = extras.volumes.iter().find(|one| one.host_path.is_some()) {
            return Err(format!(
                "volumes[{}]: hostPath is not allowed; use another kind of volume",
                volume.name
            ));
        }
        for sidecar in &extras.sidecars {
            let mut ports = sidecar.ports.iter().flatten();
            if sidecar.security_context.is_some() || ports.any(|port| port.host_port.is_some()) {
                return Err(format!(
                    "sidecars[{}]: securityContext and hostPort are not allowed; remove them",
                    sidecar.name
                ));
            }
        }
        Ok(extras)
    }
}

fn parse<'v, T: Deserialize<'v>>(
    field: &str,
    values: &'v [Value],
    is_reserved: fn(&str) -> bool,
) -> Result<Vec<T>, String> {
    let mut names = BTreeSet::new();
    let one = |value: &'v Value| {
        let name = value["name"].as_str().unwrap_or_default();
        let mut unknown = None;
        let parsed = serde_ignored::deserialize(value, |path| unknown = Some(path.to_string()));
        let problem = match (parsed, unknown) {
            _ if is_reserved(name) || !names.insert(name) => {
                "the name is in use or reserved; choose another".into()
            }
            (Ok(parsed), None) => return Ok(parsed),
            (Ok(_), Some(path)) => format!(
                "unknown field `{}`; correct or remove it",
                path.replace("?.", "")
            ),
            (Err(error), _) => error.to_string(),
        };
        Err(format!("{field}[{name}]: {problem}"))
    };
    values.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn typos_reserved_names_and_access_to_the_node_are_refused() {
        let parse = |field: &str, items: Value| {
            serde_json::from_value::<Extras>(json!({ field: items }))
                .unwrap()
                .parse()
        };
        parse(
            "sidecars",
            json!([{"name": "x", "resources": {"limits": {"cpu": 1}}}]),
        )
        .unwrap();
        for (field, items, expected) in [
            ("env", json!([{"name": "TANDEM_PASSWORD"}]), "reserved"),
            ("env", json!([{"name": "A"}, {"name": "A"}]), "in use"),
            (
                "env",
                json!([{"name": "A", "value": 1}]),
                "env[A]: invalid type",
            ),
            (
                "sidecars",
                json!([{"name": "x", "resources": {"limit": {}}}]),
                "`resources.limit`",
            ),
            (
                "sidecars",
                json!([{"name": "x", "securityContext": {}}]),
                "not allowed",
            ),
            ("volumes", json!([{"name": "data"}]), "reserved"),
            (
                "volumes",
                json!([{"name": "x", "hostPath": {"path": "/"}}]),
                "not allowed",
            ),
        ] {
            let error = parse(field, items).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}

//! Additions to the pods: environment variables, sidecars and their volumes.
//!
//! The schemas of these Kubernetes types would be larger than a definition may be. The API server therefore accepts
//! any object, and [`Extras::parse`] checks it.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Container, EnvVar, Volume};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Volumes that the operator adds to a pod. Sidecars can mount them.
const RESERVED_VOLUMES: [&str; 4] = ["data", "config", "tls", "users"];
/// Ports of the server. Services and network policies refer to them by name or by number.
const RESERVED_PORTS: [(&str, i32); 5] = [
    ("tandem-rw", 5379),
    ("redis", 6379),
    ("link", 8379),
    ("metrics", 9121),
    ("duplication", 9379),
];
/// Volume types of the restricted Pod Security Standard. Others, such as `gitRepo`, act with the rights of the node.
const VOLUME_TYPES: [&str; 8] = [
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "persistentVolumeClaim",
    "projected",
    "secret",
];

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
    /// Refuses misspelled fields, names and ports of the server, and access to the node. An error begins with the field.
    pub fn parse(&self) -> Result<PodExtras, String> {
        let extras = PodExtras {
            env: parse("env", &self.env, |name| name.starts_with("TANDEM_"))?,
            sidecars: parse("sidecars", &self.sidecars, |name| name == "tandem")?,
            volumes: parse("volumes", &self.volumes, |name| {
                RESERVED_VOLUMES.contains(&name)
            })?,
        };
        self.volumes.iter().try_for_each(check_volume)?;
        extras.sidecars.iter().try_for_each(check_sidecar)?;
        Ok(extras)
    }
}

fn check_volume(volume: &Value) -> Result<(), String> {
    let mut fields = volume.as_object().into_iter().flat_map(Map::keys);
    match fields.find(|field| *field != "name" && !VOLUME_TYPES.contains(&field.as_str())) {
        Some(field) => Err(format!(
            "volumes[{}]: {field} is not allowed; use one of {}",
            volume["name"].as_str().unwrap_or_default(),
            VOLUME_TYPES.join(", ")
        )),
        None => Ok(()),
    }
}

fn check_sidecar(sidecar: &Container) -> Result<(), String> {
    let refuse = |problem: &str| Err(format!("sidecars[{}]: {problem}", sidecar.name));
    if sidecar.security_context.is_some() {
        return refuse("securityContext is not allowed; remove it");
    }
    for port in sidecar.ports.iter().flatten() {
        if port.host_port.is_some() {
            return refuse("hostPort is not allowed; remove it");
        }
        for (name, number) in RESERVED_PORTS {
            if port.container_port == number || port.name.as_deref() == Some(name) {
                return refuse(&format!(
                    "port {number} and its name `{name}` belong to the server; choose others"
                ));
            }
        }
    }
    Ok(())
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
        parse("volumes", json!([{"name": "x", "emptyDir": {}}])).unwrap();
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
            (
                "sidecars",
                json!([{"name": "x", "ports": [{"containerPort": 8379}]}]),
                "port 8379",
            ),
            (
                "sidecars",
                json!([{"name": "x", "ports": [{"name": "metrics", "containerPort": 80}]}]),
                "`metrics`",
            ),
            ("volumes", json!([{"name": "data"}]), "reserved"),
            (
                "volumes",
                json!([{"name": "x", "gitRepo": {"repository": "r"}}]),
                "gitRepo is not allowed",
            ),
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

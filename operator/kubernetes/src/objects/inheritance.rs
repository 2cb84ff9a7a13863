//! The settings that the shards of a cluster inherit from the `SingleMaster` in `spec.growFrom`.
//!
//! They are read once, before the first shard exists. Each shard then has them in an annotation, so they outlast the
//! `SingleMaster` and reach the shards that are added later.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tandem_api::SingleMasterSpec;
use tandem_api::instances::ServiceType;
use tandem_config::primary_name;
use tandem_operator_core::resource::server_config;
use tandem_plan::suffix::SUFFIX_RW;
use tandem_proto::Side;

use crate::names::INHERITED;

const EMULATION_KEY: &str = "cluster-emulation";
/// Keys that suit only a single master, or depend on the size of its machine.
const OWN_KEYS: [&str; 7] = [
    EMULATION_KEY,
    "rw-port",
    "maxmemory",
    "maxmemory-clients",
    "io-threads",
    "server-threads",
    "binlog-size-max",
];
/// The inherited fields besides `config`, each with its parent.
const FIELDS: [(&str, &str); 3] = [
    ("auth", "usersSecretName"),
    ("networkPolicy", "clients"),
    ("networkPolicy", "metricsFrom"),
];

/// Defaults for the template of a cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Inheritance {
    /// Name of the `SingleMaster`.
    pub(crate) source: String,
    config: BTreeMap<String, String>,
    /// The values of [`FIELDS`], as in a specification.
    fields: Value,
}

fn canonical(key: &str) -> &str {
    primary_name(key).unwrap_or(key)
}

impl Inheritance {
    pub fn of(source: &str, spec: &SingleMasterSpec) -> Self {
        let (mut config, _) = server_config::separate(&spec.config);
        config.retain(|key, _| !OWN_KEYS.contains(&key.as_str()));
        let spec = json!(spec);
        let mut fields = json!({});
        for (parent, name) in FIELDS {
            fields[parent][name] = spec[parent][name].clone();
        }
        Self {
            source: source.into(),
            config,
            fields,
        }
    }

    /// Reads the annotation of a shard.
    pub fn recorded(shard: &ObjectMeta) -> Option<Self> {
        serde_json::from_str(shard.annotations.as_ref()?.get(INHERITED)?).ok()
    }

    /// Adds the settings that the resource of a shard does not state, and the annotation.
    pub fn apply(&self, shard: &mut Value) {
        shard["metadata"]["annotations"][INHERITED] = json!(self).to_string().into();
        let spec = &mut shard["spec"];
        for (key, value) in &self.config {
            let stated = spec["config"].as_object();
            if !stated.is_some_and(|all| all.keys().any(|it| canonical(it) == canonical(key))) {
                spec["config"][key] = json!(value);
            }
        }
        for (parent, name) in FIELDS {
            let value = &self.fields[parent][name];
            let is_refused = parent == "networkPolicy" && spec[parent]["enabled"] == false;
            if spec[parent][name].is_null() && !value.is_null() && !is_refused {
                spec[parent][name] = value.clone();
            }
        }
    }
}

/// Returns the side whose addresses the clients of a `SingleMaster` need.
///
/// Cluster clients connect to the address in `cluster-emulation`. If that is the internal name of `-rw`, none of them
/// is outside, even though the Service has a load balancer.
pub fn side_of_clients(source: &str, spec: &SingleMasterSpec) -> Side {
    let emulated = spec.config.get(EMULATION_KEY);
    let host = emulated
        .and_then(|it| it.split(' ').next())
        .unwrap_or_default();
    let labels: Vec<&str> = host.split('.').collect();
    let service = format!("{source}-{SUFFIX_RW}");
    let is_internal_name =
        matches!(labels[..], [name] | [name, _] | [name, _, "svc", ..] if name == service);
    if spec.services.rw.kind == ServiceType::ClusterIP || is_internal_name {
        Side::Internal
    } else {
        Side::External
    }
}
